#!/usr/bin/env bash
# The repository's one command: build, run, test, check, measure. `./x help` lists what it can do.
#
# Everything is built into one folder that outlives this clone, and all but packages with the release profile. RocksDB
# is compiled once a machine (scripts/rocksdb.sh). Tests compile our own crates a second time, and no others
# (scripts/testing.sh).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

source scripts/setup.sh
source scripts/progress.sh
source scripts/lint.sh
source scripts/steps.sh

CARGO_TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$cache_folder/target}")
export CARGO_TARGET_DIR

source scripts/testing.sh
source scripts/hunt.sh

# `show_help NAME`. The help of a command is a text file, so it needs nothing built or installed.
show_help() {
    [[ $1 != */* && -f scripts/help/$1.txt ]] || fail "unknown command '$1': ./x help lists them"
    if [[ $1 == bench ]] && hash python3 2>/dev/null; then
        exec bench/run --help
    fi
    exec cat "scripts/help/$1.txt"
}

# `asks_for_help COMMAND ARGS...`. After another argument, --help belongs to the program that gets the arguments.
asks_for_help() {
    case $1 in
        run | test | sim | soak | bench | cargo) [[ ${2:-} == --help || ${2:-} == -h ]] ;;
        *) [[ " ${*:2} " == *" --help "* || " ${*:2} " == *" -h "* ]] ;;
    esac
}

# Where `build_binary` leaves the program.
readonly binary="$CARGO_TARGET_DIR/release/pontoon"

# Changes to the profile of Cargo.toml. After an edit the compiler makes anew only the few of these units that
# changed.
profile=(--config profile.release.incremental=true --config profile.release.codegen-units=256)

# Cargo with the one profile. In CI the versions are those of Cargo.lock; nothing is resolved anew. Wherever it
# is for all crates, also where one program is wanted: features of other crates, and so their builds, are then
# the same for all commands.
cargo_release() {
    local command=$1
    shift
    cargo "$command" --release ${CI:+--locked} "${profile[@]}" "$@"
}

# `pontoon version` names the commit.
PONTOON_COMMIT=$(git rev-parse --short=12 HEAD 2>/dev/null || true)
export PONTOON_COMMIT

# A first build compiles all libraries beside RocksDB, which only the program itself is linked with.
build_binary() {
    begin_rocksdb
    if rocksdb_is_compiling; then
        say "the first build on this machine: what is built stays, also when it is interrupted"
        with_progress cargo_release build --workspace --exclude pontoon-sim --exclude pontoon-tidy --lib ||
            fail "the build failed (see above)"
        wait_for_rocksdb
    fi
    cargo_release build --workspace --bin pontoon
}

run() {
    need_build_tools
    build_binary
    exec "$binary" start "$@"
}

build() {
    [[ $* == '' || $* == --dist ]] || fail "./x build takes only --dist, not '$*'"
    need_build_tools >&2
    if [[ $* == --dist ]]; then
        need_rocksdb >&2
        run_python scripts.package.build
    else
        build_binary >&2
        printf '%s\n' "$binary"
    fi
}

run_cargo() {
    (($#)) || fail "./x cargo needs a command of Cargo"
    need_build_tools
    need_rocksdb
    profile=()
    cargo_release "$@"
}

setup() {
    [[ " $*" != *" -"* ]] || fail "./x setup takes only names of packages, not '$*'"
    if (($#)); then
        need_debian_packages "$@"
    else
        need_build_tools
    fi
}

# `run_python MODULE ARGS...`
run_python() {
    need_python3
    exec python3 -m "$@"
}

# The builds of --tuned and --arm64 compile their own RocksDB, and the other options build nothing.
package() {
    case ${1:-} in
        --tuned)
            units_fit_here || fail "--tuned builds on Linux with glibc on x86-64"
            need_build_tools
            ;;
        --arm64) need_build_tools ;;
        -*) ;;
        *)
            need_build_tools
            need_rocksdb
            ;;
    esac
    run_python scripts.package "$@"
}

# The cheap checks come first.
check() {
    local name
    (($#)) || set -- rustfmt tidy features shellcheck ruff mypy typescript promtool clippy doc
    for name; do
        declare -F "lint_$name" >/dev/null || fail "there is no check '$name': ./x check --help lists them"
    done
    need_build_tools
    begin_rocksdb
    begin_steps
    for name; do
        step "$name" "./x check $name" "lint_$name"
    done
    wait_for_rocksdb
    end_steps
}

run_benchmark() {
    need_python3
    exec bench/run "$@"
}

# `./x sim placement`: tests of one small crate, which print what they found.
sim_placement() {
    local name=every_scenario_in_full
    case ${1:-} in
        --large) name=a_thousand_stores_and_a_million_regions ;;
        '') ;;
        *[!0-9]*) fail "./x sim placement takes the number of a situation, or --large, not '$1'" ;;
        *) export SCENARIO=$1 ;;
    esac
    cargo_release test --package pontoon-placement --test rules -- --ignored --nocapture "$name"
}

# Makes the folder a copy of the tree with all switches of crates/testing/sim/mutations. An equal copy is left alone, and
# files without a patch keep their times, so that Cargo compiles only what has changed.
copy_with_switches() {
    local copy=$1 next=$1.next
    rm -rf "$next"
    mkdir -p "$next"
    git ls-files -z --cached --others --exclude-standard |
        tar --create --format=posix --null --ignore-failed-read --files-from=- | tar --extract --directory="$next"
    GIT_CEILING_DIRECTORIES=$(dirname "$next") git -C "$next" apply "$PWD"/crates/testing/sim/mutations/*.patch ||
        fail "a patch of crates/testing/sim/mutations does not apply: docs/simulation.md says how to change it"
    if diff --recursive --brief --no-dereference "$copy" "$next" &>/dev/null; then
        rm -rf "$next"
    else
        rm -rf "$copy"
        # Every crate of ours that breaks rules depends on `base`: none stays as an earlier copy had it.
        touch "$next/crates/common/base/src/lib.rs"
        mv "$next" "$copy"
    fi
}

# The simulator with every switch, in one build. The feature `patched` gives our crates other names in the build
# folder, so the ordinary builds stay fresh, and third-party crates are shared with them.
sim_patched() {
    need_rocksdb
    test_features+=,pontoon-base/patched
    copy_with_switches "$CARGO_TARGET_DIR/patched"
    cd "$CARGO_TARGET_DIR/patched"
    cargo_test build --quiet --bin pontoon-sim
    if [[ $* == mutations ]]; then
        say "the model of transactions"
        cargo_test test --quiet --test it mutations::broken_rules_are_found
    fi
    exec "$test_programs/pontoon-sim" "$@"
}

# Needs no server. Our crates are those of the tests: with debug assertions.
sim() {
    need_build_tools
    if [[ ${1:-} == placement ]]; then
        sim_placement "${@:2}"
    elif [[ ${1:-} == mutations && ${2:-} != raft || " $* " == *" --break "* ]]; then
        sim_patched "$@"
    else
        build_test_program pontoon-sim
        exec "$test_programs/pontoon-sim" "$@"
    fi
}

soak() {
    build_test_program pontoon-soak
    with_test_program "$test_programs/pontoon-soak" "$@"
}

# Needs no server. It builds beside it, because everything is instrumented.
fuzz() {
    CARGO_TARGET_DIR="$(dirname "$CARGO_TARGET_DIR")/fuzz"
    need_build_tools
    run_python scripts.fuzz "$@"
}

# Builds the release binary and hands it to a script of this repository.
with_binary() {
    need_build_tools
    build_binary
    PONTOON="$binary" exec "$@"
}

command=${1:-help}
(($# == 0)) || shift
if asks_for_help "$command" "$@"; then
    show_help "$command"
fi
case $command in
    run) run "$@" ;;
    build) build "$@" ;;
    cargo) run_cargo "$@" ;;
    test) run_tests "$@" ;;
    package) package "$@" ;;
    check) check "$@" ;;
    hunt) hunt "$@" ;;
    bench) run_benchmark "$@" ;;
    example) with_binary examples/run "$@" ;;
    interop) with_test_program interop/run "$@" ;;
    fuzz) fuzz "$@" ;;
    sim) sim "$@" ;;
    requests) run_tests -P long -p pontoon-soak no_drawn_request -- --ignored --nocapture ;;
    soak) soak "$@" ;;
    kill-loop) with_test_program scripts/kill-loop.sh "$@" ;;
    setup) setup "$@" ;;
    help | -h | --help) show_help "${1:-x}" ;;
    *) fail "unknown command '$command': ./x help lists them" ;;
esac
