# shellcheck shell=bash
# The one build for tests, simulations and the soak, and `./x test`. Sourced by ./x.

readonly nextest_version=0.9.132

# The programs of that build have a folder of their own. All else lies with the release build, whose libraries it uses.
readonly test_folder="$CARGO_TARGET_DIR/tests"
readonly test_programs="$test_folder/release"

# The feature by which a rule of a core crate can be broken on purpose, to see that a check finds it.
test_features=pontoon-sim/mutations

# `cargo_test COMMAND ARGS...`. For all crates: a part of them would have other features, and so another build.
cargo_test() { cargo_test_only "$1" --workspace --features "$test_features" "${@:2}"; }

cargo_test_only() {
    local words
    read -ra words <<<"$1"
    # A test needs no commit: with one, each commit would compile the program anew.
    PONTOON_COMMIT='' CARGO_BUILD_BUILD_DIR=$CARGO_TARGET_DIR CARGO_TARGET_DIR=$test_folder \
        cargo "${words[@]}" --release ${CI:+--locked} --config .config/test-build.toml "${@:2}"
}

need_test_tools() {
    need_build_tools
    need_rocksdb
    hash openssl faketime python3 2>/dev/null || need_debian_packages openssl faketime python3
    type -P time >/dev/null || need_debian_packages time
    need_nextest
}

# conda-forge's build if there is micromamba, as compiling nextest takes some minutes.
need_nextest() {
    local folder="${cache_folder:?}/nextest-$nextest_version"
    export PATH="$folder/bin:$PATH"
    [[ ! -x $folder/bin/cargo-nextest ]] || return 0
    say "installing nextest"
    micromamba create -q -y -p "$folder" -c conda-forge "cargo-nextest=$nextest_version" &>/dev/null ||
        CARGO_TARGET_DIR="$folder/build" cargo install --locked --root "$folder" "cargo-nextest@$nextest_version" ||
        fail "nextest could not be installed (see above)"
    rm -rf "$folder/build"
}

# nextest, with `-p CRATE` as a filter of tests, and `--nocapture` in any place.
nextest() {
    local arguments=()
    while (($#)); do
        if [[ $1 == -p || $1 == --package ]]; then
            arguments+=(--filterset "package(=${2:?$1 needs a crate})")
            shift
        elif [[ $1 == --nocapture ]]; then
            arguments=(--no-capture "${arguments[@]}")
        else
            arguments+=("$1")
        fi
        shift
    done
    cargo_test "nextest run" "${arguments[@]}"
}

# `nextest_step NAME FLAG ARGS...`: notes each test that fails. FLAG, which may be empty, goes to the tests.
nextest_step() {
    local name=$1 flag=$2 report=target/nextest/default/junit.xml status=0
    shift 2
    rm -f "$report"
    nextest "$@" -- ${flag:+"$flag"} || status=$?
    [[ ! -f $report ]] || python3 scripts/failed_tests.py "$name" "$report" "$FAILURES" ${flag:+"$flag"}
    return "$status"
}

# Hands the tests' program, or the one that $PONTOON names, to a script of this repository.
with_test_program() {
    [[ -n ${PONTOON:-} ]] || build_test_program pontoon
    PONTOON=${PONTOON:-$test_programs/pontoon} "$@"
}

build_test_program() {
    need_build_tools
    need_rocksdb
    cargo_test build --quiet --bin "$1"
}

# Ends with the line that .ci/run sums.
test_benchmark() {
    python3 -m scripts.unit_tests benchmark discover -s bench/tests -t bench
}

run_tests() {
    need_test_tools
    if [[ ${1:-} == --doc ]]; then
        cargo_test test --quiet --no-fail-fast "$@"
    elif (($#)); then
        nextest "$@"
    else
        # The gate judges this tree, whichever program the environment names.
        unset PONTOON
        begin_steps
        step tests "./x test --no-run" nextest_step tests ''
        step "examples in comments" "./x test --doc" run_tests --doc
        step benchmark "python3 -m unittest discover -s bench/tests -t bench" test_benchmark
        step "real clients" "./x interop" with_test_program interop/run
        step "kill loop" "./x kill-loop 4 1" with_test_program scripts/kill-loop.sh 4 1
        end_steps
    fi
}
