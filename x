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
source scripts/package.sh
source scripts/tuned.sh
source scripts/steps.sh

CARGO_TARGET_DIR=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$cache_folder/target}")
export CARGO_TARGET_DIR

source scripts/testing.sh
source scripts/hunt.sh

usage() {
    cat <<'HELP'
./x run [ARGS]       build Pontoon and start it: `pontoon start ARGS`
./x test [ARGS]      all tests: our crates', the real clients', the kill loop. ARGS go to nextest, and then
                     only that runs: `./x test -p pontoon-raft snapshot`; -P long lifts the limits of a test
./x hunt [--minutes M] [--seed S]  looks for new faults, for about M minutes (10): new seeds of the simulators, the
                     soak, drawn requests, limits of latency
./x package [FOLDER] what people install: .tar.gz, .deb, a Python wheel, and a folder for a container image
./x package --tuned [FOLDER]  the same, compiled twice: the second time by a profile of the first program's work
./x package --arm64|--program FILE [FOLDER]  the same, cross-compiled; or of a program that is built already
./x check [NAME...]  what must be clean before a commit: rustfmt, tidy, features, shellcheck, ruff, mypy, promtool,
                     clippy, doc
./x bench [ARGS]     this machine's figures beside etcd's, on the same disk, in one run (scripts/bench.sh); of the
                     program that ./x package builds, or of $PONTOON, if that is set
./x bench txn        transactions beside etcd's, and beside raw calls
./x bench etcd [1|3|idle|large...]  etcd's API beside etcd: puts, gets, watches, and 2 GiB of values
./x bench against PROGRAM [quick|large|1|3...]  this build beside another build of Pontoon: ten kinds of work on
                     one node and on three, further calls, and large values; each share with its interval
./x bench tikv PD-ADDRESS PIDS  these kinds beside an empty TiKV that runs on this machine, and is written to
./x bench cores [1|3]  the busiest thread and lock of a node with --cores 16, and the bound that follows
./x bench start|regions|cluster   starts, stops, load and memory; 10,000 regions on one node; three nodes
./x bench splits     three nodes whose regions are cut under the writes: how long these take, what a cut costs
./x bench size [KEYS...]  how costs grow from 100,000 to 10 million keys, in the cache and far beyond it
./x bench values|history  the cost of values of 64 KiB to 8 MiB; of keys with ten versions each
./x bench gc [SECONDS [KEYS [LIFE]]]  disk and reads while the same keys are updated again and again
./x bench full-disk [DELETION...]  from a deletion on a full disk of DISK_MIB to accepted writes; needs root
./x bench tls|backup|page  the cost of TLS; backup and restore; the page at 10,000 regions
./x bench encryption  the cost of encryption at rest, for small and for large values
./x bench permissions  the cost of logins for puts and gets, among 1,000 roles
./x bench changes [PART...]  delay, lag and cost of watches and of the continuous backup, on three nodes
./x bench import [ROWS]  rows a processor second and memory of import and export
./x bench waiters    what a lock's hand-over costs while 100 to 10,000 transactions wait for it
./x bench limits [MIB...]  a node's peak memory and its timestamps beside requests that ask for too much
./x bench catch-up [MIB]  the time and the memory that a node of three takes for the writes that it has missed
./x bench tiny-files what a store spends on the Download of a tiny file of BR
./x bench versions   what a million versions or deleted keys cost a reader, before and after GC, on RocksDB
./x bench coprocessor [PROGRAM]  what TiDB's plans, lists and functions cost: beside the engine's own iteration,
                     gets, and another build of Pontoon
./x bench raft       our consensus core beside TiKV's: processor time, allocations, idle memory (bench/raft)
./x example          load Debian's package index through a real client, killing the server half-way
./x interop [--nodes 3] [NAME]  the suites of unmodified clients: rust, go, go-newest, python, etcdctl, these over
                     TLS (rust-tls, ...), and tour, the programs of docs/clients.md; by name also rust-txn, go-txn,
                     go-newest-txn, java, juicefs, juicefs-tls, page (in a browser), s3, deploy (Helm, compose),
                     kubernetes (with its state in Pontoon), kubernetes-storage (its own tests), beside-etcd (equal
                     answers), patroni, logins
./x kill-loop [N]    N rounds (20) of kill -9 under load; every acknowledged write must be there
./x kill-loop --txn [--nodes 3] [N]  the same of transfers between accounts, whose sum stays what it is
./x soak [ARGS]      five real nodes on small disks, with checked clients and a rough operator: --seed S,
                     --minutes M (2); of the program $PONTOON, if that is set (docs/soak.md)
./x requests         drawn extreme requests to every gRPC method and HTTP path of real nodes; $SEED, $SEEDS, $ONLY
./x sim [ARGS]       whole clusters under seeded faults, every history checked: --seed S (again, with --trace or
                     --minimise), --seeds A..B, --jobs N, --minutes M; docs/simulation.md has more
./x sim scenarios    the directed scenarios, in one process
./x sim raft [ARGS]  groups of the consensus core under seeded faults, every promise checked after each step;
                     --seeds N|A..B, --seed S (with a trace), --steps N, --minutes M
./x sim placement [N]  how a cluster looks after itself: 46 situations in full, then with nine more seeds in
                     short; or number N alone, ten times in full;
                     --large: what a thousand stores and a million regions cost the placement driver
./x sim mutations    that the checks find every rule that is broken on purpose (raft, cluster, or one by name);
                     builds a copy of the tree with the patches of crates/testing/sim/mutations
./x fuzz [--minutes M]  any messages and calls against the consensus core, for M minutes (10); a panic fails
./x fuzz FILE        plays what the fuzzer found, action by action
./x setup            install what the build needs, and nothing else
./x help             this page
HELP
}

# Where `build_binary` leaves the program.
readonly binary="$CARGO_TARGET_DIR/release/pontoon"

# Where `build_packaged` leaves it.
readonly packaged="$CARGO_TARGET_DIR/dist/pontoon"

# Where `build_tuned` leaves it.
readonly tuned="$CARGO_TARGET_DIR/tuned/pontoon"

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

# The cheap checks come first.
check() {
    local name
    (($#)) || set -- rustfmt tidy features shellcheck ruff mypy promtool clippy doc
    for name; do
        declare -F "lint_$name" >/dev/null || fail "there is no check '$name': ./x help lists them"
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

# `./x bench raft`: needs no server. It builds beside the server, because its dependencies are others.
bench_raft() {
    CARGO_TARGET_DIR="$(dirname "$CARGO_TARGET_DIR")/bench-raft"
    need_build_tools
    cargo_release run --manifest-path bench/raft/Cargo.toml -- "$@"
}

# `./x bench versions`: tests that print figures.
bench_versions() {
    need_build_tools
    need_rocksdb
    cargo_release test --workspace --test it versions -- --ignored --nocapture --test-threads 1
}

# `./x bench waiters`: the same.
bench_waiters() {
    need_build_tools
    need_rocksdb
    cargo_release test --workspace --test it measure_what_a_hand_over_costs -- --ignored --nocapture
}

# `./x bench tiny-files`: the same.
bench_tiny_files() {
    run_tests -p pontoon a_tiny_file -- --ignored --nocapture 2>&1 | grep -o 'Download of.*'
}

# `./x bench limits`: the same, for each limit of memory.
bench_limits() {
    local mib
    (($#)) || set -- 256 512 2048
    for mib; do
        say "memory-limit ${mib}MiB"
        LIMIT_MIB=$mib run_tests -P long -p pontoon beside_every_load -- --ignored --nocapture 2>&1 |
            grep -E '^[^ ].*: memory [0-9.]+ of the limit'
    done
}

# `./x bench coprocessor`: the same.
bench_coprocessor() {
    need_build_tools
    need_rocksdb
    (($# == 0)) || export PONTOON_OLD=$1
    # Tests allocate with glibc, which would ask the system for the pages of each large column anew.
    export MALLOC_MMAP_THRESHOLD_=33554432 MALLOC_TRIM_THRESHOLD_=1073741824
    cargo_release test --workspace --lib --test it --test bounded --test expressions -- \
        --include-ignored --nocapture --test-threads 1 measure_what_a_row_costs measure_point_reads_and_long_scans \
        a_request_takes measure_functions_over_short_and_long_values measure_what_whole_plans_cost
}

bench() {
    profile=()
    if [[ ${1:-} == raft ]]; then
        bench_raft "${@:2}"
    elif [[ ${1:-} == versions ]]; then
        bench_versions
    elif [[ ${1:-} == waiters ]]; then
        bench_waiters
    elif [[ ${1:-} == coprocessor ]]; then
        bench_coprocessor "${@:2}"
    elif [[ ${1:-} == limits ]]; then
        bench_limits "${@:2}"
    elif [[ ${1:-} == catch-up ]]; then
        MIB=${2:-2048} run_tests -P long -p pontoon a_node_catches_up_within --nocapture 2>&1 | grep -E '^[0-9]+ MiB in'
    elif [[ ${1:-} == tiny-files ]]; then
        bench_tiny_files
    else
        [[ -n ${PONTOON:-} ]] || build_packaged
        PONTOON=${PONTOON:-$packaged} exec scripts/bench.sh "$@"
    fi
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
    exec scripts/fuzz.sh "$@"
}

# Builds the release binary and hands it to a script of this repository.
with_binary() {
    need_build_tools
    build_binary
    PONTOON="$binary" exec "$@"
}

command=${1:-help}
(($# == 0)) || shift
case $command in
    run) run "$@" ;;
    test) run_tests "$@" ;;
    package) package "$@" ;;
    check) check "$@" ;;
    hunt) hunt "$@" ;;
    bench) bench "$@" ;;
    example) with_binary examples/run "$@" ;;
    interop) with_test_program interop/run "$@" ;;
    fuzz) fuzz "$@" ;;
    sim) sim "$@" ;;
    requests) run_tests -P long -p pontoon-soak no_drawn_request -- --ignored --nocapture ;;
    soak) soak "$@" ;;
    kill-loop) with_test_program scripts/kill-loop.sh "$@" ;;
    setup) need_build_tools ;;
    help | -h | --help) usage ;;
    *) fail "unknown command '$command': ./x help lists them" ;;
esac
