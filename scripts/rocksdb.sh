# shellcheck shell=bash
# RocksDB, compiled once a machine and handed to every build. Sourced by scripts/setup.sh.
#
# The package compiles some 350 files one by one, and each of them reads the same headers again. Here a few
# folders at a time are one unit, which costs about a fifth of the processor time. Parts that Pontoon never calls are
# left out; the linker drops the functions of RocksDB's C interface that would need them.
#
# Cargo is told the library's folder (ROCKSDB_LIB_DIR) and looks into it only to link a program, so crates and
# RocksDB compile at the same time. Without these scripts, as in `cargo install`, the package compiles itself.

# RocksDB for a command that links programs at once.
need_rocksdb() {
    begin_rocksdb
    if rocksdb_is_compiling; then
        say "compiling RocksDB: this takes some minutes, and only once a machine"
        wait_for_rocksdb
    fi
}

# Tells every following build where RocksDB is. If the library is missing, its compilation begins in the
# background, and `wait_for_rocksdb` comes before the first program is linked.
begin_rocksdb() {
    [[ -z ${ROCKSDB_LIB_DIR:-} ]] || return 0
    local sources folder
    sources=$(rocksdb_sources)
    folder="${cache_folder:?}/rocksdb/$(rocksdb_version)"
    if [[ ! -f $folder/librocksdb.a ]]; then
        if units_fit_here; then
            # A process group of its own, so that all its compilers end with this script.
            set -m
            compile_rocksdb "$sources" "$folder" &
            set +m
            rocksdb_compiling=$!
            trap 'kill -- "-$rocksdb_compiling" 2>/dev/null || true' EXIT
        else
            take_rocksdb_from_cargo "$folder"
        fi
    fi
    export ROCKSDB_INCLUDE_DIR="$sources/rocksdb/include" ROCKSDB_LIB_DIR=$folder
    # Elsewhere Rust uses GNU's linker, which finds LZ4 only if RocksDB comes first, as a part of its crate.
    units_fit_here || export ROCKSDB_STATIC=1
}

rocksdb_sources() { package_folder "rust-librocksdb-sys-$(locked_version rust-librocksdb-sys)"; }

# The package's version and a checksum of the recipe.
rocksdb_version() { echo "$(locked_version rust-librocksdb-sys)-$(rocksdb_recipe | cksum | cut -d' ' -f1)"; }

rocksdb_is_compiling() { [[ -n ${rocksdb_compiling:-} ]]; }

# Ends the script if RocksDB could not be compiled.
wait_for_rocksdb() {
    rocksdb_is_compiling || return 0
    wait "$rocksdb_compiling" || fail "RocksDB could not be compiled (see above); what is compiled stays"
    rocksdb_compiling=
    trap - EXIT
}

# The flags below are those of one platform: Linux with glibc on x86-64.
units_fit_here() {
    [[ $(uname -sm) == "Linux x86_64" ]] && getconf GNU_LIBC_VERSION >/dev/null 2>&1
}

# Elsewhere the package compiles RocksDB in its own way, and the library is kept: Cargo would compile it again
# for each set of packages that is built.
take_rocksdb_from_cargo() {
    local folder=$1 built checksums
    cargo build --release --package pontoon-storage || fail "RocksDB could not be compiled (see above)"
    mapfile -t built < <(ls -t "$CARGO_TARGET_DIR"/release/build/rust-librocksdb-sys-*/out/librocksdb.a)
    mkdir -p "$folder"
    cp "${built[0]}" "$folder/librocksdb.a.new"
    # For arm64 the package compiles CRC-32C into a library of its own.
    checksums=${built[0]%.a}_crc32c_arm.a
    if [[ -f $checksums ]]; then
        env -C "$folder" ar x "$checksums"
        ar rs "$folder/librocksdb.a.new" "$folder"/*.o
    fi
    mv "$folder/librocksdb.a.new" "$folder/librocksdb.a"
}

# The inputs of the library's build, apart from the sources: a change of an input forces a rebuild.
rocksdb_recipe() {
    declare -f rocksdb_unit rocksdb_flags
    cat scripts/crc32c.cc
}

# The unit of a source file; nothing for those that are left out.
rocksdb_unit() {
    case $1 in
        util/build_version.cc) ;; # made by RocksDB's own build; the package brings another
        db/*/*) echo db-parts ;;
        db/*) echo db ;;
        table/* | options/* | trace_replay/*) echo table ;;
        utilities/compaction_filters* | utilities/merge_operators* | utilities/table_properties_collectors/* | \
            utilities/trace/* | utilities/trie_index/* | utilities/ttl/* | utilities/write_batch_with_index/* | \
            utilities/counted_fs.cc | utilities/debug.cc | utilities/env_timed.cc | utilities/object_registry.cc | \
            utilities/transactions/snapshot_checker.cc | utilities/wal_filter.cc) echo utilities ;;
        utilities/* | tools/* | test_util/*) ;;
        *) echo base ;;
    esac
}

# As the package's build.rs sets them for this platform and the features in Cargo.toml, but for three: -O2 in
# place of -O3, which compiles longer and gains nothing; calls between files of a unit may be inlined; and what
# RocksDB counts for each thread is left out, as nothing here reads it (a twentieth of a get).
rocksdb_flags() {
    printf '%s\n' -m64 -march=x86-64 -O2 -w -std=c++20 -include cstdint \
        -fPIC -fno-semantic-interposition -ffunction-sections -fdata-sections -fno-builtin-memcmp -fno-rtti \
        -DNDEBUG=1 -DNPERF_CONTEXT -DNIOSTATS_CONTEXT -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DLZ4=1 -DNO_PCLMUL \
        -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT \
        -DROCKSDB_AUXV_GETAUXVAL_PRESENT -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT \
        -DROCKSDB_PTHREAD_ADAPTIVE_MUTEX -DROCKSDB_BACKTRACE
}

# `compile_rocksdb SOURCES FOLDER [FLAG...]`. A unit that is done stays, so an interrupted build goes on where it was.
compile_rocksdb() {
    local sources=$1 folder=$2 units="$2/units" unit running=0 jobs
    write_rocksdb_units "$sources" "$units"
    jobs=$(rocksdb_jobs)
    for unit in "$units"/*.cc; do
        unit=${unit%.cc}
        [[ ! -f $unit.o ]] || continue
        if ((running == jobs)); then
            wait -n || return 1
            running=$((running - 1))
        fi
        compile_rocksdb_unit "$sources" "$unit" "${@:3}" &
        running=$((running + 1))
    done
    while ((running > 0)); do
        wait -n || return 1
        running=$((running - 1))
    done
    rm -f "$folder/librocksdb.a.new"
    ar crs "$folder/librocksdb.a.new" "$units"/*.o || return 1
    mv "$folder/librocksdb.a.new" "$folder/librocksdb.a"
    rm -r "$units"
}

compile_rocksdb_unit() {
    local sources=$1 unit=$2 lz4
    lz4=$(package_folder "lz4-sys-$(locked_version lz4-sys)")/liblz4/lib
    # shellcheck disable=SC2046 # flags without blanks
    env -C "$sources" c++ $(rocksdb_flags) "${@:3}" -Irocksdb/include -Irocksdb -I. -I"$lz4" \
        -c "$unit.cc" -o "$unit.o.new" >&2 || return 1
    mv "$unit.o.new" "$unit.o"
}

# Writes each unit as a file that includes its sources.
write_rocksdb_units() {
    local sources=$1 units=$2 file unit
    mkdir -p "$units"
    rm -f "$units"/*.cc
    printf '#include "build_version.cc"\n' >"$units/utilities.cc"
    while read -r file; do
        unit=$(rocksdb_unit "$file")
        [[ -z $unit ]] || printf '#include "%s"\n' "$file" >>"$units/$unit.cc"
    done <"$sources/rocksdb_lib_sources.txt"
    cat scripts/crc32c.cc >>"$units/base.cc"
}

# As many units at a time as there are cores, and as fit into memory: one takes up to 2.2 GB.
rocksdb_jobs() {
    local cores fitting
    cores=$(nproc)
    fitting=$(awk '/^MemAvailable:/ { print int($2 / 2200000) }' /proc/meminfo)
    if ((fitting < 1)); then
        fitting=1
    fi
    echo $((cores < fitting ? cores : fitting))
}

# `locked_version PACKAGE`: the version in Cargo.lock.
locked_version() {
    sed -n "/^name = \"$1\"/{n;s/version = \"\(.*\)\"/\1/p}" Cargo.lock
}

# `package_folder NAME-VERSION`: where Cargo unpacked a package.
package_folder() {
    local pattern="${CARGO_HOME:-$HOME/.cargo}/registry/src/*/$1"
    compgen -G "$pattern" >/dev/null || cargo fetch --quiet >&2 ||
        fail "crates could not be downloaded: run the same command again when there is a network"
    compgen -G "$pattern" | head -n 1
}
