// A file system for RocksDB that reads plain and encrypted files side by side. RocksDB's own
// `EncryptedFileSystem` takes every file for encrypted, so only its file classes are used.
// Keys, headers and ciphers are in Rust: see lib.rs.
// Below it, and also where nothing is encrypted, lies the file system of watched_files.cc.

#include <cstdint>
#include <memory>
#include <string>

#include "rocksdb/env.h"
#include "rocksdb/env_encryption.h"
#include "rocksdb/file_system.h"

using namespace rocksdb;

// Private to RocksDB's db/c.cc, whose `rocksdb_env_destroy` deletes both parts.
struct rocksdb_env_t {
    Env* rep;
    bool is_default;
};

namespace pontoon {

// Defined in watched_files.cc.
std::shared_ptr<FileSystem> NewWatchedFileSystem();

// These three are declared in lib.rs too.
constexpr size_t kHeaderBytes = 64;

enum class Kind : int { kPlain, kCut, kSealed, kDamaged, kUnknownKey };

struct Calls {
    void* (*new_stream)(const void* keys, char* header);
    Kind (*open_stream)(const void* keys, const char* start, size_t length, void** stream);
    void (*apply)(const void* stream, uint64_t offset, char* bytes, size_t length);
    void (*drop_stream)(void* stream);
    void (*drop_keys)(const void* keys);
};

namespace {

class Stream final : public BlockAccessCipherStream {
  public:
    Stream(const Calls& calls, void* stream) : calls_(calls), stream_(stream) {}
    ~Stream() override { calls_.drop_stream(stream_); }

    // RocksDB's offsets include the header.
    Status Encrypt(uint64_t offset, char* bytes, size_t length) override {
        if (length > 0) {
            calls_.apply(stream_, offset - kHeaderBytes, bytes, length);
        }
        return Status::OK();
    }

    Status Decrypt(uint64_t offset, char* bytes, size_t length) override {
        return Encrypt(offset, bytes, length);
    }

  private:
    // Only the base class's Encrypt and Decrypt call these four.
    size_t BlockSize() override { return 16; }
    void AllocateScratch(std::string&) override {}
    Status EncryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }
    Status DecryptBlock(uint64_t, char*, char*) override { return Status::NotSupported(); }

    const Calls calls_;
    void* const stream_;
};

// The findings of a file's first bytes.
struct Opened {
    // The bytes that are no content.
    size_t hidden = 0;
    // Null for a plain file, and for a file that ends inside its header.
    std::unique_ptr<Stream> stream;
};

class MixedFileSystem final : public FileSystemWrapper {
  public:
    MixedFileSystem(const Calls& calls, const void* keys)
        : FileSystemWrapper(NewWatchedFileSystem()), calls_(calls), keys_(keys) {}
    ~MixedFileSystem() override { calls_.drop_keys(keys_); }

    const char* Name() const override { return "PontoonFileSystem"; }

    IOStatus NewWritableFile(const std::string& name, const FileOptions& options,
                             std::unique_ptr<FSWritableFile>* file, IODebugContext* debug) override {
        IOStatus status = target()->NewWritableFile(name, options, file, debug);
        // CURRENT, IDENTITY and OPTIONS are made under such a name, and hold no data.
        if (!status.ok() || name.ends_with(".dbtmp")) {
            return status;
        }
        char header[kHeaderBytes];
        void* raw = calls_.new_stream(keys_, header);
        if (raw == nullptr) {
            return status;
        }
        auto stream = std::make_unique<Stream>(calls_, raw);
        auto plain = std::move(*file);
        status = plain->Append(Slice(header, kHeaderBytes), options.io_options, debug);
        if (status.ok()) {
            file->reset(new EncryptedWritableFile(std::move(plain), std::move(stream), kHeaderBytes));
        }
        return status;
    }

    IOStatus NewSequentialFile(const std::string& name, const FileOptions& options,
                               std::unique_ptr<FSSequentialFile>* file, IODebugContext* debug) override {
        Opened opened;
        IOStatus status = Inspect(name, &opened);
        if (status.ok()) {
            status = target()->NewSequentialFile(name, options, file, debug);
        }
        if (status.ok() && opened.hidden > 0) {
            status = (*file)->Skip(opened.hidden);
        }
        if (status.ok() && opened.stream) {
            auto plain = std::move(*file);
            file->reset(new EncryptedSequentialFile(std::move(plain), std::move(opened.stream), kHeaderBytes));
        }
        return status;
    }

    IOStatus NewRandomAccessFile(const std::string& name, const FileOptions& options,
                                 std::unique_ptr<FSRandomAccessFile>* file, IODebugContext* debug) override {
        Opened opened;
        IOStatus status = target()->NewRandomAccessFile(name, options, file, debug);
        if (status.ok()) {
            status = Inspect(name, **file, &opened);
        }
        if (status.ok() && opened.stream) {
            auto plain = std::move(*file);
            file->reset(new EncryptedRandomAccessFile(std::move(plain), std::move(opened.stream), kHeaderBytes));
        }
        return status;
    }

    IOStatus GetFileSize(const std::string& name, const IOOptions& options, uint64_t* size,
                         IODebugContext* debug) override {
        IOStatus status = target()->GetFileSize(name, options, size, debug);
        // LOCK is empty, and must not be opened: closing any descriptor of a file ends its lock.
        if (!status.ok() || *size == 0) {
            return status;
        }
        Opened opened;
        status = Inspect(name, &opened);
        *size -= std::min<uint64_t>(*size, opened.hidden);
        return status;
    }

    IOStatus GetChildrenFileAttributes(const std::string& folder, const IOOptions& options,
                                       std::vector<FileAttributes>* found, IODebugContext* debug) override {
        return FileSystem::GetChildrenFileAttributes(folder, options, found, debug);
    }

    // A second write to a file could use its key stream twice. With Pontoon's options RocksDB asks
    // only to trim a log of preallocated space, and takes this answer (`GetLogSizeAndMaybeTruncate`).
    IOStatus ReopenWritableFile(const std::string& name, const FileOptions&, std::unique_ptr<FSWritableFile>*,
                                IODebugContext*) override {
        return WrittenOnce(name);
    }

    IOStatus ReuseWritableFile(const std::string& name, const std::string&, const FileOptions&,
                               std::unique_ptr<FSWritableFile>*, IODebugContext*) override {
        return WrittenOnce(name);
    }

    IOStatus NewRandomRWFile(const std::string& name, const FileOptions&, std::unique_ptr<FSRandomRWFile>*,
                             IODebugContext*) override {
        return WrittenOnce(name);
    }

  private:
    static IOStatus WrittenOnce(const std::string& name) {
        return IOStatus::NotSupported("an encrypted file is written once", name);
    }

    IOStatus Inspect(const std::string& name, Opened* opened) {
        std::unique_ptr<FSRandomAccessFile> file;
        IOStatus status = target()->NewRandomAccessFile(name, FileOptions(), &file, nullptr);
        return status.ok() ? Inspect(name, *file, opened) : status;
    }

    IOStatus Inspect(const std::string& name, const FSRandomAccessFile& file, Opened* opened) {
        char scratch[kHeaderBytes];
        Slice start;
        IOStatus status = file.Read(0, kHeaderBytes, IOOptions(), &start, scratch, nullptr);
        if (!status.ok()) {
            return status;
        }
        void* raw = nullptr;
        switch (calls_.open_stream(keys_, start.data(), start.size(), &raw)) {
            case Kind::kPlain:
                break;
            case Kind::kCut:
                opened->hidden = start.size();
                break;
            case Kind::kSealed:
                *opened = {kHeaderBytes, std::make_unique<Stream>(calls_, raw)};
                break;
            case Kind::kDamaged: {
                constexpr char kText[] = "the header of the encrypted file is damaged";
                // For `Corruption` RocksDB may skip a WAL.
                return name.ends_with(".log") ? IOStatus::IOError(kText, name) : IOStatus::Corruption(kText, name);
            }
            case Kind::kUnknownKey:
                return IOStatus::IOError("the key file lacks the data key of this file", name);
        }
        return status;
    }

    const Calls calls_;
    const void* const keys_;
};

}  // namespace
}  // namespace pontoon

// Takes over `keys`.
extern "C" rocksdb_env_t* pontoon_new_env(const pontoon::Calls* calls, const void* keys) {
    auto files = std::make_shared<pontoon::MixedFileSystem>(*calls, keys);
    return new rocksdb_env_t{NewCompositeEnv(files).release(), false};
}

extern "C" rocksdb_env_t* pontoon_new_plain_env() {
    return new rocksdb_env_t{NewCompositeEnv(pontoon::NewWatchedFileSystem()).release(), false};
}
