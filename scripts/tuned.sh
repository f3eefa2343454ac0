# shellcheck shell=bash
# `./x package --tuned`: the packaged program, compiled by a profile of its work. Sourced by ./x.
#
# A first build counts its branches and calls while it does the work of bench/train.sh. The second is compiled by these
# counts: the crates by LLVM's, RocksDB by GCC's. Busy code is compiled for speed, and the rest for size.

readonly x86_64=x86_64-unknown-linux-gnu

# Functions that cost users time, but that the training does not call: those of TiDB's plans, of TLS, encryption and
# logins, and of the change feed. They are left out of the profile, and so are compiled as in `./x package`.
readonly untrained=(coprocessor tipb regex aho_corasick jiff encoding_rs rustls pontoon_encryption aes sm4
    pontoon_access 'kv.*feed' cdcpb)

# The code that has this share of all counts, in millionths, is compiled for speed. By default all code that ran twice
# is, and the program grows.
readonly fast_share=999000

# Leaves the program at `$tuned`. With a target named, Cargo keeps RUSTFLAGS from build scripts and macros.
build_tuned() {
    local folder="$CARGO_TARGET_DIR/tuned" profdata
    units_fit_here || fail "--tuned builds on Linux with glibc on x86-64"
    need_build_tools
    profdata=$(find_profdata)
    local -x CARGO_TARGET_DIR=$folder ROCKSDB_INCLUDE_DIR
    ROCKSDB_INCLUDE_DIR=$(rocksdb_sources)/rocksdb/include

    say "step 1 of 3: a program that counts"
    build_counting "$folder"

    say "step 2 of 3: the training"
    rm -rf "$folder/counts" "$folder/rocksdb"
    PONTOON="$folder/counting" scripts/bench.sh train || fail "the training failed (see above)"
    compgen -G "$folder/rocksdb/units/*.gcda" >/dev/null || fail "the training left no counts of RocksDB"

    say "step 3 of 3: the tuned program"
    compile_rocksdb "$(rocksdb_sources)" "$folder/rocksdb" -fprofile-use ||
        fail "RocksDB could not be compiled (see above)"
    build_by_counts "$folder" "$profdata"
}

# `build_by_counts FOLDER PROFDATA`
build_by_counts() {
    local folder=$1 merged="$1/crates.profdata" flags
    "$2" merge --no-function "$(IFS='|' && echo "${untrained[*]}")" --output "$merged" "$folder/counts"
    flags="-Cprofile-use=$merged -Cllvm-args=-profile-summary-cutoff-cold=$fast_share"
    ROCKSDB_LIB_DIR="$folder/rocksdb" RUSTFLAGS="${RUSTFLAGS:-} $flags" build_for_old_systems "$x86_64"
    cp "$folder/$x86_64/dist/pontoon" "${tuned:?}"
}

# `build_counting FOLDER`. GCC finds the counts of a file's own functions by the file's path, so both builds of RocksDB
# are made in one place.
build_counting() {
    local folder=$1 library
    library="$folder/counting-rocksdb-$(rocksdb_version)"
    if [[ ! -d $library ]]; then
        rm -rf "$folder/rocksdb"
        compile_rocksdb "$(rocksdb_sources)" "$folder/rocksdb" -fprofile-generate -fprofile-update=atomic ||
            fail "RocksDB could not be compiled (see above)"
        mv "$folder/rocksdb" "$library"
    fi
    # In a program that counts, rustc would keep unused functions: those too that need the missing parts of RocksDB.
    ROCKSDB_LIB_DIR=$library RUSTFLAGS="${RUSTFLAGS:-} -Cprofile-generate=$folder/counts" \
        cargo_dist "$x86_64" -lgcov -Clink-arg=-Wl,--gc-sections || fail "the build failed (see above)"
    cp "$folder/$x86_64/dist/pontoon" "$folder/counting"
}

# The tool that merges LLVM's counts, whose format changes with LLVM's version: rustup's, or else the system's.
find_profdata() {
    local of_rustup version
    of_rustup="$(rustc --print sysroot)/lib/rustlib/$x86_64/bin/llvm-profdata"
    version=$(rustc --version --verbose | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    command -v "$of_rustup" "llvm-profdata-$version" >/dev/null || (need_debian_packages "llvm-$version") || true
    command -v "$of_rustup" || command -v "llvm-profdata-$version" ||
        fail "--tuned needs llvm-profdata of LLVM $version: rustup component add llvm-tools"
}
