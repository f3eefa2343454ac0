// The lowest file system of RocksDB. It keeps what RocksDB's own errors and records leave out:
//
// - A read of an SST file or a blob file that fails is damage, like a wrong checksum.
// - The blob file that a thread has read last: RocksDB's errors about blobs name no file.
// - The synced length of each WAL and MANIFEST, which tells a torn tail from damage.
// - The cause of a failed write to these two: later writers hear only of an "earlier error".
//
// It also removes unfinished blob files, which RocksDB would keep (`ShouldKeepFooterlessBlobFile`).

#include <fcntl.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>

#include "rocksdb/file_system.h"

using namespace rocksdb;

namespace pontoon {
namespace {

// The layout is read in storage/src/engine/rocks/synced.rs.
constexpr char kSyncedFile[] = "CURRENT.synced";
constexpr uint64_t kWalSlots = 15;
constexpr std::string_view kManifest = "MANIFEST-";

// Zero: none.
thread_local uint64_t last_blob_file = 0;

std::mutex failure_mutex;
std::string last_write_failure;

// The number in the name of a blob file; zero for other files.
uint64_t BlobNumber(const std::string& name) {
    return name.ends_with(".blob") ? std::strtoull(name.c_str() + name.rfind('/') + 1, nullptr, 10) : 0;
}

IOStatus AsDamage(const IOStatus& status) {
    return status.IsIOError() ? IOStatus::Corruption(status.getState()) : status;
}

// An SST file or a blob file.
class DataFile final : public FSRandomAccessFileOwnerWrapper {
  public:
    DataFile(std::unique_ptr<FSRandomAccessFile> file, uint64_t blob_number)
        : FSRandomAccessFileOwnerWrapper(std::move(file)), blob_number_(blob_number) {}

    IOStatus Read(uint64_t offset, size_t length, const IOOptions& options, Slice* read, char* scratch,
                  IODebugContext* debug) const override {
        if (blob_number_ != 0) {
            last_blob_file = blob_number_;
        }
        return AsDamage(target()->Read(offset, length, options, read, scratch, debug));
    }

    IOStatus MultiRead(FSReadRequest* requests, size_t count, const IOOptions& options,
                       IODebugContext* debug) override {
        IOStatus status = target()->MultiRead(requests, count, options, debug);
        for (size_t at = 0; at < count; at++) {
            requests[at].status = AsDamage(requests[at].status);
        }
        return AsDamage(status);
    }

  private:
    const uint64_t blob_number_;
};

// RocksDB syncs a blob file once: after its footer, and before any table points into it.
class NewBlobFile final : public FSWritableFileOwnerWrapper {
  public:
    NewBlobFile(std::unique_ptr<FSWritableFile> file, std::string name)
        : FSWritableFileOwnerWrapper(std::move(file)), name_(std::move(name)) {}

    ~NewBlobFile() override {
        if (!is_finished_) {
            std::remove(name_.c_str());
        }
    }

    IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
        is_finished_ = true;
        return target()->Sync(options, debug);
    }

    IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
        is_finished_ = true;
        return target()->Fsync(options, debug);
    }

  private:
    const std::string name_;
    bool is_finished_ = false;
};

// A WAL or a MANIFEST. One thread may append to a WAL while another syncs it.
class LogFile final : public FSWritableFileOwnerWrapper {
  public:
    LogFile(std::unique_ptr<FSWritableFile> file, std::string synced_path, uint64_t number, uint64_t slot)
        : FSWritableFileOwnerWrapper(std::move(file)),
          synced_path_(std::move(synced_path)),
          number_(number),
          slot_(slot) {}

    IOStatus Append(const Slice& data, const IOOptions& options, IODebugContext* debug) override {
        IOStatus status = Noted(target()->Append(data, options, debug));
        length_ += status.ok() ? data.size() : 0;
        return status;
    }

    IOStatus Append(const Slice& data, const IOOptions& options, const DataVerificationInfo&,
                    IODebugContext* debug) override {
        return Append(data, options, debug);
    }

    IOStatus RangeSync(uint64_t offset, uint64_t length, const IOOptions& options, IODebugContext* debug) override {
        return Noted(target()->RangeSync(offset, length, options, debug));
    }

    IOStatus Sync(const IOOptions& options, IODebugContext* debug) override {
        uint64_t length = length_;
        return Synced(target()->Sync(options, debug), length);
    }

    IOStatus Fsync(const IOOptions& options, IODebugContext* debug) override {
        uint64_t length = length_;
        return Synced(target()->Fsync(options, debug), length);
    }

  private:
    static IOStatus Noted(IOStatus status) {
        if (!status.ok()) {
            std::lock_guard lock(failure_mutex);
            last_write_failure = status.ToString();
        }
        return status;
    }

    // The record needs no sync, and may fail: an older length is true as well.
    IOStatus Synced(IOStatus status, uint64_t length) const {
        int file = status.ok() ? open(synced_path_.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0644) : -1;
        if (file >= 0) {
            uint64_t record[3] = {number_, length, ~(number_ ^ length)};
            [[maybe_unused]] ssize_t written = pwrite(file, record, sizeof record, slot_ * sizeof record);
            close(file);
        }
        return Noted(status);
    }

    const std::string synced_path_;
    const uint64_t number_;
    const uint64_t slot_;
    std::atomic<uint64_t> length_{0};
};

class WatchedFileSystem final : public FileSystemWrapper {
  public:
    WatchedFileSystem() : FileSystemWrapper(FileSystem::Default()) {}

    const char* Name() const override { return "PontoonWatchedFileSystem"; }

    IOStatus NewRandomAccessFile(const std::string& name, const FileOptions& options,
                                 std::unique_ptr<FSRandomAccessFile>* file, IODebugContext* debug) override {
        IOStatus status = target()->NewRandomAccessFile(name, options, file, debug);
        uint64_t number = BlobNumber(name);
        if (status.ok() && (number != 0 || name.ends_with(".sst"))) {
            last_blob_file = number != 0 ? number : last_blob_file;
            *file = std::make_unique<DataFile>(std::move(*file), number);
        }
        return status;
    }

    IOStatus NewWritableFile(const std::string& name, const FileOptions& options,
                             std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
        IOStatus status = target()->NewWritableFile(name, options, file, debug);
        if (!status.ok()) {
            return status;
        }
        size_t base = name.rfind('/') + 1;
        bool is_manifest = std::string_view(name).substr(base).starts_with(kManifest);
        if (BlobNumber(name) != 0) {
            *file = std::make_unique<NewBlobFile>(std::move(*file), name);
        } else if (is_manifest || name.ends_with(".log")) {
            uint64_t number = std::strtoull(name.c_str() + base + (is_manifest ? kManifest.size() : 0), nullptr, 10);
            uint64_t slot = is_manifest ? 0 : 1 + number % kWalSlots;
            *file = std::make_unique<LogFile>(std::move(*file), name.substr(0, base) + kSyncedFile, number, slot);
        }
        return status;
    }

    // A file that is too short may be refused before it is opened.
    IOStatus GetFileSize(const std::string& name, const IOOptions& options, uint64_t* size,
                         IODebugContext* debug) override {
        if (uint64_t number = BlobNumber(name); number != 0) {
            last_blob_file = number;
        }
        return target()->GetFileSize(name, options, size, debug);
    }
};

}  // namespace

std::shared_ptr<FileSystem> NewWatchedFileSystem() {
    return std::make_shared<WatchedFileSystem>();
}

}  // namespace pontoon

extern "C" uint64_t pontoon_last_blob_file() {
    return pontoon::last_blob_file;
}

// Returns the number of bytes that were copied.
extern "C" size_t pontoon_last_write_failure(char* text, size_t capacity) {
    std::lock_guard lock(pontoon::failure_mutex);
    return pontoon::last_write_failure.copy(text, capacity);
}
