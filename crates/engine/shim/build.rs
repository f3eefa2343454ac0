//! Compiles the C++ half against the headers of the RocksDB that is linked.

const SOURCES: [&str; 7] = [
    "src/blobs.cc",
    "src/file_system.cc",
    "src/flushes.cc",
    "src/newest_version.cc",
    "src/sizes.cc",
    "src/table_files.cc",
    "src/watched_files.cc",
];

fn main() {
    for source in SOURCES.into_iter().chain(["src/calls.h"]) {
        println!("cargo::rerun-if-changed={source}");
    }
    let headers = std::env::var_os("DEP_ROCKSDB_INCLUDE").expect("RocksDB's package names them");
    cc::Build::new()
        .cpp(true)
        .std("c++20")
        // As RocksDB itself: with run-time types the link would miss those of the base classes.
        .flag("-fno-rtti")
        .define("NDEBUG", None)
        .flag("-isystem")
        .flag(headers)
        // RocksDB's package names the C++ library.
        .cpp_link_stdlib(None)
        .files(SOURCES)
        .compile("pontoon_shim");
}
