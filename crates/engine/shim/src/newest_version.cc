// Notes the newest version of each table file. A key ends in its timestamp with all bits inverted,
// so the least of these endings is the newest version. The note is read in newest_version.rs.

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "rocksdb/options.h"
#include "rocksdb/table_properties.h"

using namespace rocksdb;

// Private to RocksDB's db/c.cc.
struct rocksdb_options_t {
    Options rep;
};

namespace pontoon {
namespace {

// Declared in newest_version.rs too.
constexpr char kProperty[] = "pontoon.newest-version";

constexpr size_t kVersionBytes = 8;

class Collector final : public TablePropertiesCollector {
  public:
    // Deletions count too: a file that deletes a version must be read with that version.
    Status AddUserKey(const Slice& key, const Slice&, EntryType, SequenceNumber, uint64_t) override {
        if (key.size() >= kVersionBytes) {
            std::string_view ending(key.data() + key.size() - kVersionBytes, kVersionBytes);
            if (ending < least_) {
                least_ = ending;
            }
        }
        return Status::OK();
    }

    Status Finish(UserCollectedProperties* properties) override {
        (*properties)[kProperty] = least_;
        return Status::OK();
    }

    UserCollectedProperties GetReadableProperties() const override { return {}; }

    const char* Name() const override { return kProperty; }

  private:
    std::string least_ = std::string(kVersionBytes, '\xff');
};

class Factory final : public TablePropertiesCollectorFactory {
  public:
    TablePropertiesCollector* CreateTablePropertiesCollector(Context) override {
        return new Collector;
    }

    const char* Name() const override { return "PontoonNewestVersion"; }
};

}  // namespace
}  // namespace pontoon

extern "C" void pontoon_note_newest_version(rocksdb_options_t* options) {
    options->rep.table_properties_collector_factories.push_back(std::make_shared<pontoon::Factory>());
}
