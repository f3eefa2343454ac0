# Ten kinds of work on two clusters in turns: this build, and a TiKV or another build. Sourced, after bench/compare.sh
# and bench/nodes.sh.
#
# The client is the unmodified client-go. A figure is the processor time of all server processes for one operation.

readonly kinds_rounds=${ROUNDS:-3}

# The placement driver's address and the processes of each cluster, `other` and `this`.
declare -A driver_of processes_of

# `tikv PD-ADDRESS PIDS`: beside a TiKV that runs on this machine, with as many nodes as it has stores.
tikv() {
    local pid stores
    [[ ${1:-} == *:* && ${2:-} =~ ^[0-9]+(,[0-9]+)*$ ]] ||
        fail "./x bench tikv needs PD's address and the ids of all processes of PD and TiKV: 127.0.0.1:2379 411,412"
    for pid in ${2//,/ }; do
        [[ -r /proc/$pid/stat ]] || fail "there is no process $pid on this machine"
    done
    stores=$(python3 -c 'import json, sys, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
print(json.load(opener.open(f"http://{sys.argv[1]}/pd/api/v1/stores", timeout=5))["count"])' "$1" 2>/dev/null) ||
        fail "$1 does not list its stores as PD does, in plain HTTP"
    [[ $stores == [13] ]] || fail "the cluster at $1 has $stores stores, and 1 or 3 can be compared"
    driver_of[other]=$1 processes_of[other]=$2
    all_kinds "$stores" TiKV
}

# `all_kinds NODES NAME [PROGRAM]`: the table for clusters of this size. Without a program the other cluster runs.
all_kinds() {
    local nodes=$1 kind key_count
    local -a started
    key_count=$((${KEYS:-2000000} / nodes))
    : >"$work/config"
    printf '\n%-44s %26s %18s\n' "$nodes node(s), $key_count keys" "server CPU, microseconds" "p99, ms"
    printf '%-44s %9s %9s %6s %9s %8s\n' work "$2" this share "$2" this
    # Transactions come first: their client cannot read the borders of regions that were split among raw keys.
    for kind in ${KINDS:-txn raw}; do
        started=()
        [[ -z ${3:-} ]] || PONTOON=$3 start_cluster other "$nodes"
        start_cluster this "$nodes"
        "kinds_of_$kind"
        stop_nodes "${started[@]}"
        all_pids=()
    done
}

kinds_of_txn() {
    kind_row "transactional load, a row in batches of 250" 1 txn load 8 "$key_count" -batch 250
    kind_row "transaction that reads a key" "$kinds_rounds" txn get 64 60000
    kind_row "transaction that writes a key, one phase" "$kinds_rounds" txn put 64 30000
    kind_row "the same, one client" "$kinds_rounds" txn put 1 2000
    kind_row "the same, 64 clients, two phases" "$kinds_rounds" txn2pc put 64 15000
}

kinds_of_raw() {
    kind_row "raw load, a row in batches of 250" 1 raw load 8 "$key_count" -batch 250
    kind_row "raw get" "$kinds_rounds" raw get 64 120000
    kind_row "raw put" "$kinds_rounds" raw put 64 60000
    kind_row "raw put, one client" "$kinds_rounds" raw put 1 2000
    kind_row "raw put of 64 KiB, 16 clients" "$kinds_rounds" raw put 16 3200 -size 65536
}

# `start_cluster NAME NODES`: returns when every region has its replicas.
start_cluster() {
    local name=$1 node
    driver_of[$name]='' processes_of[$name]=''
    for ((node = 1; node <= $2; node++)); do
        start_node "$name$node" "${driver_of[$name]}"
        started+=("$name$node")
        driver_of[$name]=${addresses[${name}1]}
        processes_of[$name]+=${processes_of[$name]:+,}$server_pid
    done
    (($2 == 1)) || wait_for_replicas "${driver_of[$name]}"
}

# `kind_row TITLE ROUNDS KIND OP CLIENTS OPERATIONS [MORE...]`: the medians of the rounds, and of their shares.
kind_row() {
    local title=$1 rounds=$2 prefix=bench-t: round name row fields
    local -A cost series=()
    shift 2
    [[ $1 != raw ]] || prefix=bench-z:
    for ((round = 0; round < rounds; round++)); do
        for name in $( ((round % 2)) && echo this other || echo other this); do
            await_idle_clusters
            # In a subshell: this script ends `server_pid` when it exits, and a TiKV is not its to end.
            row=$(server_pid=${processes_of[$name]} server_address=${driver_of[$name]} \
                kvbench_row "$@" -keys "$key_count" -prefix "$prefix")
            IFS=$'\t' read -r -a fields <<<"$row"
            cost[$name]=$(calculate "1e6 / ${fields[9]}" 1)
            series[cost $name]+=" ${cost[$name]}" series[p99 $name]+=" ${fields[7]}"
        done
        series[share]+=" $(quotient "${cost[this]}" "${cost[other]}")"
    done
    # shellcheck disable=SC2086 # lists of numbers
    printf '%-44s %9s %9s %6s %9.1f %8.1f\n' "$title" "$(median ${series[cost other]})" \
        "$(median ${series[cost this]})" "$(median ${series[share]})" \
        "$(median ${series[p99 other]})" "$(median ${series[p99 this]})"
}

# Waits until both clusters together use less than a fifth of a processor: compactions would disturb the next run.
await_idle_clusters() {
    local before deadline=$((SECONDS + 600))
    while before=$(cluster_ticks) && sleep 0.5 && (($(cluster_ticks) - before >= 10)); do
        ((SECONDS < deadline)) || fail "the clusters do not come to rest"
    done
}

cluster_ticks() {
    local pid sum=0
    for pid in ${processes_of[other]//,/ } ${processes_of[this]//,/ }; do
        sum=$((sum + $(server_pid=$pid server_ticks)))
    done
    printf '%s\n' "$sum"
}
