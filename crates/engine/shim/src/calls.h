// Shared by blobs.cc and sizes.cc: RocksDB's handles and records, and the way back to Rust (calls.rs).

#pragma once

#include <cstdint>
#include <functional>
#include <string_view>

#include "rocksdb/db.h"
#include "rocksdb/options.h"
#include "rocksdb/table_properties.h"

// Private to RocksDB's db/c.cc.
struct rocksdb_options_t {
    rocksdb::Options rep;
};
struct rocksdb_t {
    rocksdb::DB* rep;
};
struct rocksdb_column_family_handle_t {
    rocksdb::ColumnFamilyHandle* rep;
    bool immortal;
};

namespace pontoon {

// In a table, a key is followed by the type and the sequence number of its record (db/dbformat.h).
constexpr size_t kTrailerBytes = 8;
constexpr char kValueType = 0x01;
constexpr char kPointerType = 0x11;

struct Sink {
    void* state;
    void (*take)(void* state, const char* text, size_t length, uint64_t, uint64_t, uint64_t);

    void operator()(const rocksdb::Slice& text, uint64_t a = 0, uint64_t b = 0, uint64_t c = 0) const {
        take(state, text.data(), text.size(), a, b, c);
    }
};

inline void Report(const rocksdb::Status& status, const Sink& failure) {
    if (!status.ok()) {
        failure(status.ToString(), status.IsCorruption(), status.IsPathNotFound());
    }
}

inline uint64_t TakeVarint(std::string_view& bytes) {
    uint64_t sum = 0;
    for (int shift = 0; !bytes.empty() && shift < 64; shift += 7) {
        uint8_t byte = bytes.front();
        bytes.remove_prefix(1);
        sum |= uint64_t{byte & 0x7fu} << shift;
        if (byte < 0x80) {
            break;
        }
    }
    return sum;
}

// Options with which a table is read from the disk, past the cache.
rocksdb::Options Uncached(rocksdb::DB* db);

// The place of a blob, and its compressed size.
struct Pointer {
    uint64_t file;
    uint64_t bytes;
};

Pointer Decode(const rocksdb::Slice& index);

// Visits keys of a table with the compressed bytes of its blobs since the key before.
void EachBlobMark(const rocksdb::TableProperties& table, const std::function<void(std::string_view, uint64_t)>& visit);

}  // namespace pontoon
