// RocksDB's manager of table files, on a disk that always claims to have room: see table_files.rs.

#include <cstdint>
#include <limits>
#include <memory>
#include <string>

#include "rocksdb/env.h"
#include "rocksdb/file_system.h"
#include "rocksdb/options.h"
#include "rocksdb/sst_file_manager.h"

using namespace rocksdb;

// Private to RocksDB's db/c.cc.
struct rocksdb_options_t {
    Options rep;
};

namespace pontoon {
namespace {

class BoundlessFileSystem final : public FileSystemWrapper {
  public:
    BoundlessFileSystem() : FileSystemWrapper(FileSystem::Default()) {}

    const char* Name() const override { return "PontoonBoundlessFileSystem"; }

    IOStatus GetFreeSpace(const std::string&, const IOOptions&, uint64_t* free, IODebugContext*) override {
        *free = std::numeric_limits<uint64_t>::max();
        return IOStatus::OK();
    }
};

}  // namespace

using Manager = std::shared_ptr<SstFileManager>;

}  // namespace pontoon

extern "C" pontoon::Manager* pontoon_manage_tables(rocksdb_options_t* options, uint64_t space_max) {
    auto files = std::make_shared<pontoon::BoundlessFileSystem>();
    pontoon::Manager manager(NewSstFileManager(Env::Default(), files));
    manager->SetMaxAllowedSpaceUsage(space_max);
    options->rep.sst_file_manager = manager;
    return new pontoon::Manager(manager);
}

extern "C" uint64_t pontoon_table_bytes(const pontoon::Manager* manager) {
    return (*manager)->GetTotalSize();
}

extern "C" uint64_t pontoon_removed_blob_bytes(const pontoon::Manager* manager) {
    uint64_t sum = 0;
    for (const auto& [name, bytes] : (*manager)->GetTrackedFiles()) {
        sum += name.ends_with(".blob") && Env::Default()->FileExists(name).IsNotFound() ? bytes : 0;
    }
    return sum;
}

extern "C" void pontoon_set_compaction_buffer(const pontoon::Manager* manager, uint64_t bytes) {
    (*manager)->SetCompactionBufferSize(bytes);
}

extern "C" void pontoon_drop_manager(pontoon::Manager* manager) {
    delete manager;
}
