# etcd's API beside the `etcd` of the PATH, through etcd's own client. Sourced by scripts/bench.sh.

readonly etcd_ops=${OPS:-40000}
readonly etcd_keys=10000
readonly idle_streams=${IDLE_STREAMS:-4000}
readonly hearing_streams=100
readonly large_mib=${LARGE_MIB:-2048}
readonly large_limit_mib=512

# The addresses and the process ids of `etcd` and of `pontoon`, with commas.
declare -A endpoints processes

# `etcd_api [PART...]`
etcd_api() {
    local part
    (($#)) || set -- 1 3 idle large
    for part in "$@"; do
        [[ $part =~ ^(1|3|idle|large)$ ]] || fail "unknown part '$part': there are 1, 3, idle and large"
    done
    say "bench: $(etcd --version | sed -n 1p)"
    : >"$work/config"
    printf '%-58s %12s %12s\n' "what is to be reached" target here
    for part in "$@"; do
        case $part in
            idle) idle_watches ;;
            large) large_store ;;
            *) calls_beside_etcd "$part" ;;
        esac
    done
}

# `start_pontoons COUNT [FLAGS...]`: nodes named from 1 on.
start_pontoons() {
    local name
    start_node 1 "" "${@:2}"
    endpoints[pontoon]=${addresses[1]}
    processes[pontoon]=${pids[1]}
    for name in $(seq 2 "$1"); do
        start_node "$name" "${addresses[1]}" "${@:2}"
        endpoints[pontoon]+=,${addresses[$name]}
        processes[pontoon]+=,${pids[$name]}
    done
    (($1 == 1)) || wait_for_replicas "${addresses[1]}"
}

# `start_etcds COUNT`: with etcd's defaults, and so with every write synced.
start_etcds() {
    local i ports=() members=() served=() started=()
    until ((${#ports[@]} == 2 * $1)); do
        mapfile -t ports < <(printf '%s\n' "${ports[@]}" "$(free_port)" | sort -u)
    done
    for ((i = 0; i < $1; i++)); do
        members+=("$i=http://127.0.0.1:${ports[2 * i]}")
        served+=("127.0.0.1:${ports[2 * i + 1]}")
    done
    for ((i = 0; i < $1; i++)); do
        etcd --name "$i" --data-dir "$work/etcd-$i" --logger zap --log-level error \
            --listen-client-urls "http://${served[i]}" --advertise-client-urls "http://${served[i]}" \
            --listen-peer-urls "${members[i]#*=}" --initial-advertise-peer-urls "${members[i]#*=}" \
            --initial-cluster "$(with_commas "${members[@]}")" >"$work/etcd-$i.log" 2>&1 &
        started+=("$!")
        all_pids+=("$!")
    done
    endpoints[etcd]=$(with_commas "${served[@]}")
    processes[etcd]=$(with_commas "${started[@]}")
    for server_address in "${served[@]}"; do
        first_answer etcd "$(now)" >/dev/null
    done
}

with_commas() { (IFS=, && printf '%s\n' "$*"); }

# `start_both COUNT`: both servers, with the keys that the loads use.
start_both() {
    local server
    start_pontoons "$1"
    start_etcds "$1"
    for server in etcd pontoon; do
        cost "$server" -op load -clients 4 -batch 100 -ops "$etcd_keys" >/dev/null
    done
}

# Ends all servers of a part, and removes their folders.
end_part() {
    kill -KILL "${all_pids[@]}" 2>/dev/null || true
    wait "${all_pids[@]}" 2>/dev/null || true
    all_pids=()
    server_pid=
    rm -rf "${work:?}"/[1-3]* "$work"/etcd-*
} 2>/dev/null

# `cost SERVER FLAGS...`: microseconds of processor time of all its nodes for one operation of kvbench.
cost() {
    "$kvbench" -kind etcd -addr "${endpoints[$1]}" -pids "${processes[$1]}" -keys "$etcd_keys" \
        -size 256 -clients 64 -tsv "${@:2}" | awk -F'\t' '{ printf "%.2f\n", 1e6 / $10 }' ||
        fail "kvbench failed on $1: ${*:2}"
}

# `half_of_etcds WHAT FLAGS...`: three runs on each server in turns; the medians count.
half_of_etcds() {
    local ours=() theirs=()
    for _ in 1 2 3; do
        theirs+=("$(cost etcd "${@:2}")")
        ours+=("$(cost pontoon "${@:2}")")
    done
    figure "$1, of etcd's" at-most 50 " %" \
        "$(calculate "100 * $(median "${ours[@]}") / $(median "${theirs[@]}")" 0)"
    printf '  processor µs each: Pontoon %s; etcd %s\n' "${ours[*]}" "${theirs[*]}"
}

# `calls_beside_etcd NODES`: the clients spread their calls over all nodes.
calls_beside_etcd() {
    local where="one node" ops=$etcd_ops
    if (($1 == 3)); then
        where="three nodes"
        ops=$((ops / 2))
    fi
    start_both "$1"
    half_of_etcds "$where: put of 256 bytes, 64 clients" -op put -ops "$ops"
    half_of_etcds "$where: linearizable get, 64 clients" -op get -ops "$ops"
    half_of_etcds "$where: watch event, $hearing_streams streams" \
        -op watch -streams "$hearing_streams" -clients 4 -ops $((ops / 20))
    end_part
}

# A single client's puts show the cost of each commit, which 64 clients share.
idle_watches() {
    start_both 1
    beside_idle_streams "one client" -clients 1 -ops $((etcd_ops / 20))
    beside_idle_streams "64 clients" -ops $((etcd_ops / 2))
    end_part
}

# `beside_idle_streams WHAT FLAGS...`
beside_idle_streams() {
    local without=() with=() theirs=()
    for _ in 1 2 3; do
        without+=("$(cost pontoon -op put "${@:2}")")
        with+=("$(cost pontoon -op put -streams "$idle_streams" "${@:2}")")
        # etcd's turn is also the time for Pontoon to close its streams.
        theirs+=("$(cost etcd -op put "${@:2}")")
    done
    figure "put with $idle_streams idle watch streams, of none; $1" at-most 120 " %" \
        "$(calculate "100 * $(median "${with[@]}") / $(median "${without[@]}")" 0)"
    printf '  processor µs each: Pontoon %s with, %s without; etcd %s with, %s without\n' \
        "${with[*]}" "${without[*]}" \
        "$(cost etcd -op put -streams "$idle_streams" "${@:2}")" "${theirs[*]}"
}

large_store() {
    local keys=$((large_mib * 256)) began=$SECONDS last leader since took peaks=() name
    local flags=(--memory-limit "${large_limit_mib}MiB")
    local -x PONTOON_ETCD_QUOTA=${PONTOON_ETCD_QUOTA:-4GiB}
    last=$(printf 'kvbench:%012d' $((keys - 1)))
    start_pontoons 3 "${flags[@]}"
    took=$(cost pontoon -op load -random -size 4096 -clients 4 -batch 64 -ops "$keys")
    say "bench: $large_mib MiB in values of 4 KiB took $((SECONDS - began)) s, and $took processor µs each"
    took=$(raw_get_ms)
    figure "raw put and get beside $large_mib MiB of etcd's values" at-most 1000 " ms" "$took"

    leader=$(leading_node)
    peaks+=("$(peak_memory "$leader")")
    disown "${pids[$leader]}"
    took=$("$kvbench" -op failover -addr "${endpoints[pontoon]}" -pids "${pids[$leader]}")
    figure "longest pause of timestamps at kill -9 of the leader" at-most 1000 " ms" "$took"

    since=$(now)
    launch_pontoon "$work/$leader" "${addresses[$leader]##*:}" --config "$work/config" "${flags[@]}"
    pids["$leader"]=$server_pid
    all_pids+=("$server_pid")
    took=$(first_answer etcd "$since" "$last")
    figure "restart of that node to its first etcd get" at-most 5000 " ms" "$took"

    for name in 1 2 3; do
        peaks+=("$(peak_memory "$name")")
    done
    figure "peak memory of any node" at-most "$large_limit_mib" " MiB" \
        "$(printf '%s\n' "${peaks[@]}" | sort -g | tail -n 1)"
    printf '  MiB: the killed leader %s; nodes 1 to 3 at the end %s\n' "${peaks[0]}" "${peaks[*]:1}"
    end_part
}

# Milliseconds for a new client's raw put, and for another's get of that key.
raw_get_ms() {
    local since
    since=$(now)
    first_answer raw "$since" >/dev/null
    first_answer raw "$since" probe
}

leading_node() {
    local name
    for name in 1 2 3; do
        if [[ $(server_address=${addresses[$name]} metric etcd_server_is_leader) =~ ^1(\.0)?$ ]]; then
            printf '%s\n' "$name"
            return
        fi
    done
    fail "no node leads the placement driver"
}

# `peak_memory NODE`: the most that it has had resident, in MiB.
peak_memory() { awk '/^VmHWM:/ { printf "%.0f\n", $2 / 1024 }' "/proc/${pids[$1]}/status"; }
