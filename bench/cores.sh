# The bounds of a node on a large machine. Sourced, after bench/compare.sh and bench/nodes.sh.
#
# A thread that does a share S of a node's work, or a lock that is held for that share, stops the node at 1/S cores.
# Network threads are a pool, and bound nothing: each takes any connection, and on few cores few of them get a turn.
# The shares can be measured on any machine. With eight cores or more, the real curve follows them.

readonly cores_sized=${CORES:-16} cores_regions=64 cores_keys=64000 cores_ops=${OPS:-150000}

# `cores [1|3...]`
cores() {
    local nodes kind
    printf '%s\n' "--cores $cores_sized, $cores_regions regions, 256 clients on 32 connections; shares of the busiest"
    printf '%-20s %15s %24s %26s %7s\n' work "network thread" "other thread (<= 10 %)" "lock (<= 4 %)" bound
    (($#)) || set -- 1 3
    for nodes in "$@"; do
        [[ $nodes == [13] ]] || fail "./x bench cores takes 1 or 3, not '$nodes'"
        for kind in ${KINDS:-raw txn}; do
            with_regions "$nodes" "$kind" "$cores_sized" shares_row
        done
    done
    (($(nproc) < 8)) || curve
}

# `with_regions NODES KIND CORES ROW`: runs `ROW TITLE KIND OP` for puts and gets on a new cluster.
with_regions() {
    local nodes=$1 kind=$2 node at key op first='' names=() all='' txn=()
    printf 'cores = %s\n' "$3" >"$work/config"
    for ((node = 1; node <= nodes; node++)); do
        start_node "node$node" "$first" --time-locks
        names+=("node$node") first=${addresses[node1]} all+=${all:+,}$server_pid
    done
    ((nodes == 1)) || wait_for_replicas "$first"
    server_pid=$all server_address=$first kvbench_row "$kind" load 4 "$cores_keys" -batch 250 >/dev/null
    [[ $kind == raw ]] || txn=(--txn)
    # The first region keeps its id, and the keys behind each new border.
    for ((at = 1; at < cores_regions; at++)); do
        printf -v key 'kvbench:%012d' $((at * cores_keys / cores_regions))
        "$PONTOON" ctl --addr "$first" split 2 "$key" "${txn[@]}" >/dev/null 2>"$work/errors" ||
            fail "$(<"$work/errors")"
    done
    for op in put get; do
        "$4" "$kind $op, $nodes node(s)" "$kind" "$op"
    done
    stop_nodes "${names[@]}"
    all_pids=()
}

# Runs the load on the cluster of `with_regions`.
many_clients() {
    server_pid=$all server_address=$first kvbench_row "$1" "$2" 256 "$cores_ops" -keys "$cores_keys" -conns 32
}

# The shares on the node that works most.
shares_row() {
    local name
    for name in "${names[@]}"; do seconds_of "$name" >"$work/$name.before"; done
    many_clients "$2" "$3" >/dev/null
    for name in "${names[@]}"; do
        seconds_of "$name" | awk -F '\t' -v title="$1" -v lists="${LIST:-}" '
            NR == FNR { before[$1, $2] = $4; next }
            { spent = $4 - before[$1, $2] }
            $1 == "thread" { all += spent }
            { kind = $3 == "edge" ? "pool" : $1 }
            spent > most[kind] { most[kind] = spent; who[kind] = $3 }
            lists && spent > 0.01 { print title, $1, $3, spent >"/dev/stderr" }
            END {
                bound = all / (most["thread"] > most["lock"] ? most["thread"] : most["lock"])
                printf "%f\t%-20s %13.1f %% %16s %5.1f %% %18s %5.1f %% %7.0f\n", all, title, 100 * most["pool"] / all,
                    who["thread"], 100 * most["thread"] / all, who["lock"], 100 * most["lock"] / all, bound
            }' "$work/$name.before" -
    done | sort -gr | awk -F '\t' 'NR == 1 { print $2 }'
}

# A line for each thread and each timed lock of a node: its kind, a key, its name, and its processor seconds.
seconds_of() {
    local task nanos
    for task in "/proc/${pids[$1]}/task/"*; do
        # A thread of a pool may end meanwhile.
        read -r nanos _ 2>/dev/null <"$task/schedstat" || continue
        printf 'thread\t%s\t%s\t%se-9\n' "${task##*/}" "$(cat "$task/comm" 2>/dev/null)" "$nanos"
    done
    curl --silent --fail --noproxy '*' "http://${addresses[$1]}/metrics" |
        awk -F '"' '/^pontoon_lock_held_seconds_total/ { sub(/.* /, "", $5); print "lock\t" $4 "\t" $2 "\t" $5 }'
}

# Operations a second of one node that is sized for more and more cores. The clients share the machine.
curve() {
    local count kind
    printf '\n%-24s %6s %12s\n' work cores "a second"
    for kind in ${KINDS:-raw txn}; do
        for ((count = 2; count <= $(nproc); count *= 2)); do
            with_regions 1 "$kind" "$count" curve_row
        done
    done
}

curve_row() {
    printf '%-24s %6s %12.0f\n' "$1" "$count" "$(many_clients "$2" "$3" | cut -f6)"
}
