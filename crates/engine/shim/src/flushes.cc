// Follows the flushes of a database: see flushes.rs.

#include <atomic>
#include <cstdint>
#include <memory>

#include "rocksdb/listener.h"
#include "rocksdb/options.h"

using namespace rocksdb;

// Private to RocksDB's db/c.cc.
struct rocksdb_options_t {
    Options rep;
};

namespace pontoon {

class Flushes final : public EventListener {
  public:
    void OnFlushCompleted(DB*, const FlushJobInfo& flush) override {
        uint64_t known = newest.load();
        while (known < flush.largest_seqno && !newest.compare_exchange_weak(known, flush.largest_seqno)) {
        }
    }

    std::atomic<uint64_t> newest{0};
};

using SharedFlushes = std::shared_ptr<Flushes>;

}  // namespace pontoon

extern "C" pontoon::SharedFlushes* pontoon_follow_flushes(rocksdb_options_t* options) {
    auto flushes = std::make_shared<pontoon::Flushes>();
    options->rep.listeners.push_back(flushes);
    return new pontoon::SharedFlushes(flushes);
}

extern "C" uint64_t pontoon_newest_flushed(const pontoon::SharedFlushes* flushes) {
    return (*flushes)->newest.load();
}

extern "C" void pontoon_drop_flushes(pontoon::SharedFlushes* flushes) {
    delete flushes;
}
