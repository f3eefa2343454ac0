// A table property that tells how uncompressed bytes and records spread over the keys. See sizes.rs.

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <random>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "calls.h"
#include "rocksdb/metadata.h"
#include "rocksdb/sst_file_reader.h"
#include "rocksdb/utilities/debug.h"

using namespace rocksdb;

namespace pontoon {
namespace {

// Each is a row of marks. A mark stands for some puts in a row, and has the key of one of them. It is four varints:
// bytes, records, the length of the prefix that its key shares with the key before, and the length of the rest. That
// rest follows.
constexpr const char* kProperties[] = {"pontoon.short-records", "pontoon.long-records"};

// Declared in sizes.rs too.
constexpr uint64_t kLongRecordBytes = 4 << 10;

// The distance of two marks in a short row.
constexpr uint64_t kSpacingBytes = 32 << 10;
constexpr uint64_t kSpacingRecords = 32;

// A longer row is thinned, because the properties of all open tables are in memory.
constexpr size_t kRowBytesMax = 16 << 10;
constexpr size_t kMarksMin = 32;

// A pointer has only the compressed size of its blob. A blob has at least so many bytes uncompressed.
constexpr uint64_t kBlobBytesMin = 32 << 10;

// A probe reads so many records, or only the records of one key if they are long.
constexpr size_t kProbeRecords = 24;

uint64_t RecordBytes(const Slice& key, const Slice& value, bool is_pointer) {
    return key.size() + (is_pointer ? std::max(Decode(value).bytes, kBlobBytesMin) : value.size());
}

uint64_t RecordBytes(const KeyVersion& record) {
    return RecordBytes(record.user_key, record.value, record.type == kPointerType);
}

void PutVarint(std::string& bytes, uint64_t number) {
    for (; number >= 0x80; number >>= 7) {
        bytes.push_back(static_cast<char>(number | 0x80));
    }
    bytes.push_back(static_cast<char>(number));
}

struct Weight {
    uint64_t bytes = 0;
    uint64_t records = 0;

    void operator+=(Weight other) {
        bytes += other.bytes;
        records += other.records;
    }
};

template <typename Visit>
void EachMark(std::string_view marks, Visit visit) {
    for (std::string key; !marks.empty();) {
        Weight weight{TakeVarint(marks), TakeVarint(marks)};
        key.resize(std::min<uint64_t>(TakeVarint(marks), key.size()));
        size_t length = std::min<uint64_t>(TakeVarint(marks), marks.size());
        key.append(marks.substr(0, length));
        marks.remove_prefix(length);
        visit(key, weight);
    }
}

// Writes a row of marks.
class Marks {
  public:
    void Put(std::string_view key, uint64_t bytes) {
        total_ += {bytes, 1};
        // Among records as long as the spacing, the smaller ones would seldom become marks.
        if (bytes >= spacing_.bytes / 2) {
            MarkRest();
            next_ = {};
        }
        Add(key, {bytes, 1});
        if (row_.size() > kRowBytesMax && count_ > kMarksMin) {
            Thin();
        }
    }

    const std::string& Finish() {
        MarkRest();
        return row_;
    }

  private:
    void Add(std::string_view key, Weight weight) {
        if (unmarked_.records == 0) {
            first_unmarked_ = key;
        }
        unmarked_ += weight;
        if (unmarked_.bytes >= next_.bytes || unmarked_.records >= next_.records) {
            Mark(key);
        }
    }

    void MarkRest() {
        if (unmarked_.records > 0) {
            Mark(first_unmarked_);
        }
    }

    void Mark(std::string_view key) {
        size_t shared = Slice(key).difference_offset(last_key_);
        for (uint64_t number : {unmarked_.bytes, unmarked_.records, uint64_t{shared}, uint64_t{key.size() - shared}}) {
            PutVarint(row_, number);
        }
        row_.append(key.substr(shared));
        last_key_ = key;
        count_++;
        unmarked_ = {};
        // At even distances all marks might fall on the same kind of record, such as every second key.
        auto about = [&](uint64_t spacing) { return spacing / 2 + random_() % spacing; };
        next_ = {about(spacing_.bytes), about(spacing_.records)};
    }

    // About a quarter of the marks stay.
    void Thin() {
        MarkRest();
        size_t wanted = std::exchange(count_, 0) / 4;
        spacing_ = {std::max(total_.bytes / wanted, kSpacingBytes), std::max(total_.records / wanted, kSpacingRecords)};
        next_ = {};
        last_key_.clear();
        EachMark(std::exchange(row_, {}), [&](std::string_view key, Weight weight) { Add(key, weight); });
    }

    std::string row_;
    std::string last_key_;
    std::string first_unmarked_;
    size_t count_ = 0;
    Weight total_;
    Weight unmarked_;
    Weight spacing_{kSpacingBytes, kSpacingRecords};
    // Zero at first: the first record is a mark.
    Weight next_;
    std::minstd_rand random_;
};

// Short and long records have marks of their own, since a probe of the one kind says nothing of the other.
class Collector final : public TablePropertiesCollector {
  public:
    Status AddUserKey(const Slice& key, const Slice& value, EntryType type, SequenceNumber, uint64_t) override {
        if (type == kEntryPut || type == kEntryBlobIndex) {
            uint64_t bytes = RecordBytes(key, value, type == kEntryBlobIndex);
            kinds_[bytes >= kLongRecordBytes].Put(key.ToStringView(), bytes);
        }
        return Status::OK();
    }

    // A table without puts has the properties too, which tells it from the table of an older release.
    Status Finish(UserCollectedProperties* properties) override {
        for (bool is_long : {false, true}) {
            (*properties)[kProperties[is_long]] = kinds_[is_long].Finish();
        }
        return Status::OK();
    }

    UserCollectedProperties GetReadableProperties() const override { return {}; }

    const char* Name() const override { return "pontoon.sizes"; }

  private:
    Marks kinds_[2];
};

class Collectors final : public TablePropertiesCollectorFactory {
  public:
    TablePropertiesCollector* CreateTablePropertiesCollector(Context) override { return new Collector; }

    const char* Name() const override { return "PontoonSizes"; }
};

struct Range {
    DB* db;
    ColumnFamilyHandle* family;
    std::string_view start;
    std::string_view end;

    bool Contains(std::string_view key) const { return start <= key && key < end; }
};

// The first mark of a range also stands for records before the range, which may be of another kind, such as the rows
// of another table. So it gets the weight of the second mark.
void TellMarks(std::string_view property, const Range& range, uint64_t sequence, const Sink& mark) {
    std::vector<std::pair<std::string, Weight>> marks;
    bool has_earlier = false;
    EachMark(property, [&](std::string_view key, Weight weight) {
        has_earlier |= key < range.start;
        if (range.Contains(key)) {
            marks.emplace_back(key, weight);
        }
    });
    if (has_earlier && marks.size() > 1) {
        marks[0].second = marks[1].second;
    }
    for (const auto& [key, weight] : marks) {
        mark(key, weight.bytes, weight.records, sequence);
    }
}

// Tells `old` the path and the totals of each table without marks, and then `old_key` its first key, its last key,
// and the marks of its blobs.
// Returns the highest sequence number in the tables.
uint64_t ReadTables(const Range& range, const Sink& mark, const Sink& old, const Sink& old_key, const Sink& failure) {
    ColumnFamilyMetaData family;
    range.db->GetColumnFamilyMetaData(range.family, {range.start, range.end}, &family);
    rocksdb::Range keys(range.start, range.end);
    TablePropertiesCollection tables;
    Report(range.db->GetPropertiesOfTablesInRange(range.family, &keys, 1, &tables), failure);
    uint64_t newest = 0;
    std::map<std::string, const SstFileMetaData*> files;
    for (const LevelMetaData& level : family.levels) {
        for (const SstFileMetaData& file : level.files) {
            newest = std::max(newest, file.largest_seqno);
            files[file.db_path + file.name] = &file;
        }
    }
    for (const auto& [name, table] : tables) {
        // Null if the table was written between the two calls.
        const SstFileMetaData* file = files[name];
        const UserCollectedProperties& properties = table->user_collected_properties;
        if (properties.contains(kProperties[0]) && properties.contains(kProperties[1])) {
            for (const char* property : kProperties) {
                TellMarks(properties.at(property), range, file ? file->largest_seqno : newest, mark);
            }
        } else if (file) {
            uint64_t bytes = table->raw_key_size - kTrailerBytes * table->num_entries + table->raw_value_size;
            old(name, bytes, table->num_entries - table->num_deletions, file->largest_seqno);
            old_key(file->smallestkey);
            old_key(file->largestkey);
            EachBlobMark(*table, [&](std::string_view key, uint64_t blob_bytes) {
                if (range.Contains(key)) {
                    old_key(key, std::max(blob_bytes, kBlobBytesMin));
                }
            });
        }
    }
    return newest;
}

// Tells the marks that the records of an old table in the range would have.
Status MarkOldTable(const Range& range, const std::string& path, const Sink& mark) {
    SstFileReader reader(Uncached(range.db));
    Status status = reader.Open(path);
    if (!status.ok()) {
        return status;
    }
    Collector collector;
    std::unique_ptr<Iterator> records = reader.NewTableIterator();
    // The highest sequence number sorts first.
    std::string first = std::string(range.start) + kValueType + std::string(kTrailerBytes - 1, '\xff');
    for (records->Seek(first); records->Valid(); records->Next()) {
        Slice key(records->key().data(), records->key().size() - kTrailerBytes);
        char type = records->key()[key.size()];
        if (!range.Contains(key.ToStringView())) {
            break;
        }
        if (type == kValueType || type == kPointerType) {
            collector.AddUserKey(key, records->value(), type == kValueType ? kEntryPut : kEntryBlobIndex, 0, 0);
        }
    }
    UserCollectedProperties properties;
    collector.Finish(&properties);
    for (const auto& [_, row] : properties) {
        TellMarks(row, range, 0, mark);
    }
    return records->status();
}

Status Probe(const Range& range, const Sink& record) {
    std::vector<KeyVersion> records;
    Status status = GetAllKeyVersions(range.db, range.family, range.start, range.end, 1, &records);
    if (!status.ok() || records.empty()) {
        return status;
    }
    std::string first = records[0].user_key;
    std::string_view last = RecordBytes(records[0]) >= kLongRecordBytes ? first : range.end;
    status = GetAllKeyVersions(range.db, range.family, first, last, kProbeRecords, &records);
    // The last key may have more records.
    std::string_view end = records.size() == kProbeRecords ? records.back().user_key : range.end;
    for (const KeyVersion& next : records) {
        if (next.user_key != first && (next.user_key >= end || RecordBytes(next) >= kLongRecordBytes)) {
            break;
        }
        record(next.user_key, RecordBytes(next), next.sequence, next.type == kValueType || next.type == kPointerType);
    }
    return status;
}

}  // namespace
}  // namespace pontoon

using pontoon::Sink;

extern "C" void pontoon_note_sizes(rocksdb_options_t* options) {
    options->rep.table_properties_collector_factories.push_back(std::make_shared<pontoon::Collectors>());
}

// Declared in sizes.rs too.
struct pontoon_range_t {
    rocksdb_t* db;
    rocksdb_column_family_handle_t* family;
    const char* start;
    size_t start_length;
    const char* end;
    size_t end_length;

    pontoon::Range Borrowed() const { return {db->rep, family->rep, {start, start_length}, {end, end_length}}; }
};

extern "C" uint64_t pontoon_read_sizes(const pontoon_range_t* range, Sink mark, Sink old, Sink old_key, Sink failure) {
    return pontoon::ReadTables(range->Borrowed(), mark, old, old_key, failure);
}

extern "C" void pontoon_mark_old_table(const pontoon_range_t* range, const char* path, size_t length, Sink mark,
                                       Sink failure) {
    pontoon::Report(pontoon::MarkOldTable(range->Borrowed(), {path, length}, mark), failure);
}

extern "C" void pontoon_probe(const pontoon_range_t* range, Sink record, Sink failure) {
    pontoon::Report(pontoon::Probe(range->Borrowed(), record), failure);
}
