# shellcheck shell=bash
# How far a first build is, for the person who waits. Sourced by ./x.
#
# Each thing that is compiled counts with the processor time that it takes, in seconds of the machine where the
# weights were measured. One small compilation tells at once how fast this machine is, and so about how long all
# will take; later the pace so far tells it better.

# One of RocksDB's five units; a package of somebody else's; one of ours; the small compilation.
readonly unit_weight=170 package_weight=4 own_package_weight=35 probe_weight_millis=640

# `with_progress COMMAND...`: runs Cargo, shows what it has to say but for its list of packages, and tells how far
# the build is. The end of a failed build is explained where the cause is known.
with_progress() {
    local log status=0 telling interrupted=
    log=$(mktemp)
    tell_progress "$log" &
    telling=$!
    trap 'interrupted=yes' INT
    "$@" 2>"$log" || status=$?
    trap - INT
    kill "$telling" 2>/dev/null || true
    wait "$telling" 2>/dev/null || true
    [[ ! -t 2 ]] || printf '\r\033[K' >&2
    if [[ -n $interrupted ]]; then
        rm -f "$log"
        say "interrupted: what is built stays, and the same command goes on from there"
        exit 130
    fi
    grep -vE '^ +(Compiling|Downloaded|Downloading|Updating|Locking|Adding|Blocking|Finished) ' "$log" >&2 || true
    ((status == 0)) || explain_failure "$log"
    rm -f "$log"
    return "$status"
}

# On a terminal the line is written anew in its place, elsewhere there is one for every tenth part.
tell_progress() {
    local log=$1 began=$SECONDS total at_first finished percent told=-1 left
    total=$(total_weight)
    at_first=$((total * $(probe_millis) / probe_weight_millis / $(nproc)))
    # The build may be interrupted without a word to this process.
    while kill -0 $$ 2>/dev/null; do
        finished=$(finished_weight "$log")
        percent=$((finished * 100 / total))
        left=$(seconds_left "$finished" "$total" $((SECONDS - began)) "$at_first")
        if [[ -t 2 ]]; then
            printf '\r\033[Kx: %d %% built, about %s left' "$percent" "$(in_minutes "$left")" >&2
        elif ((percent / 10 > told)); then
            told=$((percent / 10))
            say "$percent % built, about $(in_minutes "$left") left"
        fi
        sleep 2
    done
}

# All packages of the program, and the units of RocksDB.
total_weight() {
    cargo tree --quiet --package pontoon --edges normal,build --prefix none --format '{p}' | sort -u |
        awk -v other="$package_weight" -v own="$own_package_weight" -v units=$((5 * unit_weight)) \
            '{ sum += /^pontoon/ ? own : other } END { print sum + units }'
}

# Cargo names a package when it begins with it. The two that it works on now count as if they were not there.
finished_weight() {
    local log=$1 units=5
    [[ -f $ROCKSDB_LIB_DIR/librocksdb.a ]] || units=$(find "$ROCKSDB_LIB_DIR" -name '*.o' | wc -l)
    grep -E '^ +Compiling ' "$log" | head -n -2 |
        awk -v other="$package_weight" -v own="$own_package_weight" -v units=$((units * unit_weight)) \
            '{ sum += $2 ~ /^pontoon/ ? own : other } END { print sum + units }'
}

# The processor time of a small compilation.
probe_millis() {
    local TIMEFORMAT=%U seconds
    seconds=$({ time c++ -fsyntax-only -x c++ - <<<'#include <iostream>' 2>/dev/null; } 2>&1)
    echo $((10#${seconds/./}))
}

# `seconds_left FINISHED TOTAL ELAPSED AT_FIRST`: the first estimate, and from a fifth of the way the pace so far.
seconds_left() {
    local finished=$1 total=$2 elapsed=$3 at_first=$4 all=$4
    if ((finished * 5 > total)); then
        all=$((elapsed * total / finished))
    fi
    echo $((all > elapsed ? all - elapsed : 0))
}

in_minutes() {
    if (($1 < 90)); then
        echo "a minute"
    else
        echo "$((($1 + 30) / 60)) minutes"
    fi
}

# Tells the user how to fix a build that failed.
explain_failure() {
    local log=$1
    if grep -q 'No space left on device' "$log"; then
        say "the disk is full: free space in ${cache_folder:?} and run the same command again; what is built stays"
    elif grep -qE 'Could not resolve host|download of .* failed|failed to (download|fetch)|Network is unreachable' "$log"; then
        say "crates could not be downloaded: run the same command again when there is a network; what is built stays"
    elif grep -q 'find libclang' "$log"; then
        say "libclang was not found: please install it (clang-devel, llvm), or set LIBCLANG_PATH to its directory"
    fi
}
