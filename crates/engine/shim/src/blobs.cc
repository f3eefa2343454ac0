// Blob files of the family `default`: the parts that RocksDB's C interface lacks. See blobs.rs.

#include <cstdint>
#include <cstring>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "calls.h"
#include "rocksdb/compaction_filter.h"
#include "rocksdb/db.h"
#include "rocksdb/listener.h"
#include "rocksdb/options.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/sst_partitioner.h"
#include "rocksdb/table.h"
#include "rocksdb/table_properties.h"

using namespace rocksdb;

namespace pontoon {

// These two are declared in blobs.rs too.
enum class Fate : int { kStays, kIsJudged, kMoves };

struct Asker {
    const void* state;
    Fate (*ask)(const void* state, const char* key, size_t length);
};

namespace {

// A note is a row of marks: bytes of blobs (8 bytes), length of a key (8 bytes), the key. A mark
// stands for the blobs since the mark before, up to its own key.
constexpr char kNote[] = "pontoon.blob-bytes";
constexpr size_t kMarkBytes = 16;

// A longer note is thinned, because the notes of all open tables are in memory.
constexpr size_t kNoteBytesMax = 16 << 10;
constexpr size_t kMarksMin = 16;

// LZ4 at a tenth of the cost for values that do not compress. Flushes wait for this work.
constexpr int kCompressionLevel = -8;

// Bytes of the blobs of the table that this thread writes.
thread_local uint64_t written_blob_bytes = 0;

// Decides for the compaction that this thread has asked for.
thread_local const Asker* asker = nullptr;

template <typename Visit>
void EachMark(std::string_view note, Visit visit) {
    while (note.size() >= kMarkBytes) {
        uint64_t numbers[2];
        std::memcpy(numbers, note.data(), kMarkBytes);
        std::string_view key = note.substr(kMarkBytes, numbers[1]);
        visit(key, numbers[0]);
        note.remove_prefix(kMarkBytes + key.size());
    }
}

class Collector final : public TablePropertiesCollector {
  public:
    Collector() { written_blob_bytes = 0; }

    Status AddUserKey(const Slice& key, const Slice& value, EntryType type, SequenceNumber, uint64_t) override {
        if (type == kEntryBlobIndex) {
            uint64_t bytes = Decode(value).bytes;
            written_blob_bytes += bytes;
            total_ += bytes;
            Add(key.ToStringView(), bytes);
            if (note_.size() > kNoteBytesMax && marks_ > kMarksMin) {
                Thin();
            }
        }
        return Status::OK();
    }

    Status Finish(UserCollectedProperties* properties) override {
        if (unmarked_ > 0) {
            Mark();
        }
        if (!note_.empty()) {
            (*properties)[kNote] = note_;
        }
        return Status::OK();
    }

    UserCollectedProperties GetReadableProperties() const override { return {}; }

    const char* Name() const override { return kNote; }

  private:
    void Add(std::string_view key, uint64_t bytes) {
        last_key_ = key;
        unmarked_ += bytes;
        if (unmarked_ >= spacing_) {
            Mark();
        }
    }

    void Mark() {
        uint64_t numbers[2] = {std::exchange(unmarked_, 0), last_key_.size()};
        note_.append(reinterpret_cast<const char*>(numbers), kMarkBytes).append(last_key_);
        marks_++;
    }

    // Called right after a mark, so the marks hold all bytes. At most half of them stay.
    void Thin() {
        spacing_ = 2 * total_ / std::exchange(marks_, 0);
        EachMark(std::exchange(note_, {}), [&](std::string_view key, uint64_t bytes) { Add(key, bytes); });
    }

    std::string note_;
    std::string last_key_;
    size_t marks_ = 0;
    uint64_t spacing_ = 0;
    uint64_t unmarked_ = 0;
    uint64_t total_ = 0;
};

class Collectors final : public TablePropertiesCollectorFactory {
  public:
    TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Collector; }

    const char* Name() const override { return "PontoonBlobBytes"; }
};

// Ends a table by the bytes of its blobs. A compaction calls it and the collector on one thread.
class Cutter final : public SstPartitioner {
  public:
    explicit Cutter(uint64_t bytes_max) : bytes_max_(bytes_max) {}

    PartitionerResult ShouldPartition(const PartitionerRequest& request) override {
        bool is_full = written_blob_bytes >= bytes_max_;
        return is_full && *request.prev_user_key != *request.current_user_key ? kRequired : kNotRequired;
    }

    bool CanDoTrivialMove(const Slice&, const Slice&) override { return true; }

    const char* Name() const override { return "PontoonCutter"; }

  private:
    const uint64_t bytes_max_;
};

class Cutters final : public SstPartitionerFactory {
  public:
    explicit Cutters(uint64_t bytes_max) : bytes_max_(bytes_max) {}

    std::unique_ptr<SstPartitioner> CreatePartitioner(const SstPartitioner::Context&) const override {
        written_blob_bytes = 0;
        return std::make_unique<Cutter>(bytes_max_);
    }

    const char* Name() const override { return "PontoonCutters"; }

  private:
    const uint64_t bytes_max_;
};

// Without this filter around it, the family's own filter would have every compaction read all blobs.
class Filter final : public CompactionFilter {
  public:
    explicit Filter(std::unique_ptr<CompactionFilter> inner) : inner_(std::move(inner)) {}

    Decision FilterBlobByKey(int, const Slice& key, std::string*, std::string*) const override {
        Fate fate = asker ? asker->ask(asker->state, key.data(), key.size()) : Fate::kStays;
        moves_ = fate == Fate::kMoves;
        return fate == Fate::kStays ? Decision::kKeep : Decision::kUndetermined;
    }

    // A changed value is written into a new blob file, whether or not its bytes differ.
    Decision FilterV2(int level, const Slice& key, ValueType type, const Slice& value, std::string* changed,
                      std::string* skip_until) const override {
        Decision decision = inner_->FilterV2(level, key, type, value, changed, skip_until);
        if (!std::exchange(moves_, false) || decision != Decision::kKeep) {
            return decision;
        }
        changed->assign(value.data(), value.size());
        return Decision::kChangeValue;
    }

    const char* Name() const override { return inner_->Name(); }

  private:
    const std::unique_ptr<CompactionFilter> inner_;
    mutable bool moves_ = false;
};

class Filters final : public CompactionFilterFactory {
  public:
    explicit Filters(std::shared_ptr<CompactionFilterFactory> inner) : inner_(std::move(inner)) {}

    std::unique_ptr<CompactionFilter> CreateCompactionFilter(const CompactionFilter::Context& context) override {
        return std::make_unique<Filter>(inner_->CreateCompactionFilter(context));
    }

    const char* Name() const override { return inner_->Name(); }

  private:
    const std::shared_ptr<CompactionFilterFactory> inner_;
};

// After a compaction that has met damage, RocksDB takes no more writes, unless a listener clears the error
// (`ErrorHandler::HandleKnownErrors`). The compaction has changed nothing, and its caller gets the error still.
class Lenience final : public EventListener {
  public:
    void OnBackgroundError(BackgroundErrorReason reason, Status* error) override {
        bool has_read = reason == BackgroundErrorReason::kCompaction || reason == BackgroundErrorReason::kAsyncFileOpen;
        if (has_read && (error->IsCorruption() || error->IsPathNotFound())) {
            *error = Status::OK();
        }
    }
};

// The sum of the marks of a table for whose keys `counts` holds.
template <typename Counts>
uint64_t NotedBytes(const TableProperties& table, Counts counts) {
    uint64_t sum = 0;
    EachBlobMark(table, [&](std::string_view key, uint64_t bytes) { sum += counts(key) ? bytes : 0; });
    return sum;
}

// Tells `border` the last key before the first damaged block, and the first key behind the last one.
Status VerifyTable(DB* db, const std::string& name, const Sink& border) {
    SstFileReader reader(Uncached(db));
    Status status = reader.Open(db->GetName() + name);
    if (!status.ok() || (status = reader.VerifyChecksum()).ok()) {
        return status;
    }
    for (bool is_end : {false, true}) {
        std::unique_ptr<Iterator> records = reader.NewTableIterator();
        std::string last;
        is_end ? records->SeekToLast() : records->SeekToFirst();
        for (; records->Valid(); is_end ? records->Prev() : records->Next()) {
            last.assign(records->key().data(), records->key().size() - kTrailerBytes);
        }
        if (!records->status().ok() && !last.empty()) {
            border(last, is_end);
        }
    }
    return status;
}

Status ReadTable(DB* db, const std::string& name, const Sink& sums, const Sink* pointers) {
    SstFileReader reader(Uncached(db));
    Status status = reader.Open(db->GetName() + name);
    if (!status.ok()) {
        return status;
    }
    auto properties = reader.GetTableProperties();
    uint64_t noted_bytes = NotedBytes(*properties, [](std::string_view) { return true; });
    sums("", noted_bytes, properties->raw_value_size, properties->num_entries);
    if (pointers == nullptr) {
        return status;
    }
    std::unique_ptr<Iterator> records = reader.NewTableIterator();
    std::string before;
    for (records->SeekToFirst(); records->Valid(); records->Next()) {
        Slice key = records->key();
        key.remove_suffix(kTrailerBytes);
        if (records->key()[key.size()] == kPointerType) {
            Pointer pointer = Decode(records->value());
            (*pointers)(key, pointer.file, pointer.bytes, key == before);
        }
        before = key.ToStringView();
    }
    return records->status();
}

}  // namespace

Options Uncached(DB* db) {
    Options options;
    BlockBasedTableOptions table;
    table.no_block_cache = true;
    options.table_factory.reset(NewBlockBasedTableFactory(table));
    options.env = db->GetEnv();
    return options;
}

// A type byte, then file, offset and size (db/blob/blob_index.h).
Pointer Decode(const Slice& index) {
    std::string_view rest = index.ToStringView().substr(index.empty() ? 0 : 1);
    uint64_t file = TakeVarint(rest);
    TakeVarint(rest);
    return {file, TakeVarint(rest)};
}

void EachBlobMark(const TableProperties& table, const std::function<void(std::string_view, uint64_t)>& visit) {
    auto note = table.user_collected_properties.find(kNote);
    if (note != table.user_collected_properties.end()) {
        EachMark(note->second, visit);
    }
}

}  // namespace pontoon

using pontoon::Sink;

extern "C" void pontoon_tend_blobs(rocksdb_options_t* options, uint64_t table_bytes_max) {
    Options& family = options->rep;
    family.blob_compression_type = kLZ4Compression;
    family.blob_compression_opts.level = pontoon::kCompressionLevel;
    family.table_properties_collector_factories.push_back(std::make_shared<pontoon::Collectors>());
    family.sst_partitioner_factory = std::make_shared<pontoon::Cutters>(table_bytes_max);
    if (auto inner = family.compaction_filter_factory) {
        family.compaction_filter_factory = std::make_shared<pontoon::Filters>(inner);
    }
}

extern "C" void pontoon_outlive_damage(rocksdb_options_t* options) {
    options->rep.listeners.push_back(std::make_shared<pontoon::Lenience>());
}

extern "C" void pontoon_open_tables_later(rocksdb_options_t* options) {
    options->rep.open_files_async = true;
}

extern "C" void pontoon_verify_table(rocksdb_t* db, const char* name, size_t length, Sink border, Sink failure) {
    pontoon::Report(pontoon::VerifyTable(db->rep, std::string(name, length), border), failure);
}

extern "C" void pontoon_set_blob_asker(const pontoon::Asker* asker) {
    pontoon::asker = asker;
}

extern "C" void pontoon_list_blobs(rocksdb_t* db, Sink files, Sink tables) {
    ColumnFamilyMetaData family;
    db->rep->GetColumnFamilyMetaData(&family);
    for (const BlobMetaData& file : family.blob_files) {
        files(file.blob_file_name, file.blob_file_number, file.total_blob_bytes, file.garbage_blob_bytes);
    }
    for (const LevelMetaData& level : family.levels) {
        for (const SstFileMetaData& table : level.files) {
            if (table.oldest_blob_file_number != 0) {
                tables(table.name, table.oldest_blob_file_number, table.size);
            }
        }
    }
}

extern "C" uint64_t pontoon_blob_bytes(rocksdb_t* db, const char* start, size_t start_length, const char* end,
                                       size_t end_length, Sink failure) {
    std::string_view from(start, start_length), to(end, end_length);
    Range range(from, to);
    TablePropertiesCollection tables;
    pontoon::Report(db->rep->GetPropertiesOfTablesInRange(db->rep->DefaultColumnFamily(), &range, 1, &tables), failure);
    uint64_t sum = 0;
    for (const auto& [_, table] : tables) {
        sum += pontoon::NotedBytes(*table, [&](std::string_view key) { return from <= key && key < to; });
    }
    return sum;
}

extern "C" void pontoon_read_table(rocksdb_t* db, const char* name, size_t length, Sink sums, const Sink* pointers,
                                   Sink failure) {
    pontoon::Report(pontoon::ReadTable(db->rep, std::string(name, length), sums, pointers), failure);
}
