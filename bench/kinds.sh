# Kinds of work on two clusters: this build, and a TiKV or another build. Sourced, after bench/compare.sh and
# bench/nodes.sh.
#
# The client is the unmodified client-go. A figure is the processor time of all server processes for one operation, with
# the flushes and compactions that follow. Both clusters work at the same time, because the machine's speed varies more
# than the programs do. Another build begins anew in each round, because a process keeps its luck with memory and leaders.

kinds_rounds=${ROUNDS:-12}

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
    all_kinds "$stores" "$((${KEYS:-2000000} / stores))" "${KINDS:-txn raw}" TiKV
}

# `all_kinds NODES KEYS KINDS NAME [PROGRAM]`: a table. Without a program the other cluster runs, and both are loaded once.
all_kinds() {
    local nodes=$1 key_count=$2 program=${5:-} kind round name is_empty
    local -a started=()
    : >"$work/config"
    : >"$work/rounds.tsv"
    # Transactions come first: their client cannot read the borders of regions that were split among raw keys.
    for kind in $3; do
        for ((round = 0; round < kinds_rounds; round++)); do
            is_empty=$((${#started[@]} == 0))
            for name in $( ((is_empty)) && in_order); do
                [[ $name != this ]] || start_cluster this "$nodes"
                [[ $name == this || -z $program ]] || PONTOON=$program start_cluster other "$nodes"
            done
            "kinds_of_$kind"
            if [[ -n $program ]] || ((round == kinds_rounds - 1)); then
                stop_nodes "${started[@]}"
                started=() all_pids=()
            fi
        done
    done
    awk -F'\t' -v other="$4" -v title="$nodes node(s), $key_count keys, $kinds_rounds rounds" -f bench/kinds.awk \
        "$work/rounds.tsv"
}

# The clusters take turns at being first.
in_order() { ((round % 2)) && echo this other || echo other this; }

kinds_of_txn() {
    load_row "transactional load, a row in batches of 250" txn
    kind_row "transaction that reads a key" txn get 64 24000
    kind_row "transaction that writes a key, one phase" txn put 64 12000
    kind_row "the same, one client" txn put 1 1500
    kind_row "the same, 64 clients, two phases" txn2pc put 64 8000
}

kinds_of_raw() {
    load_row "raw load, a row in batches of 250" raw
    kind_row "raw get" raw get 64 48000
    kind_row "raw put" raw put 64 32000
    kind_row "raw put, one client" raw put 1 2000
    kind_row "raw put of 64 KiB, 16 clients, overwriting" raw put 16 4000 -size 65536 -keys "$((1000 / nodes))" \
        -prefix bench-zz:
}

# `load_row TITLE KIND`
load_row() { ((!is_empty)) || kind_row "$1" "$2" load 8 "$((key_count * nodes))" -batch 250; }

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

# `kind_row TITLE KIND OP CLIENTS OPERATIONS [MORE...]`: adds a line to the rounds.
kind_row() {
    local prefix=bench-t: operations=$5 name load loads=()
    # Every node has the work of a write.
    [[ $3 == get ]] || operations=$(($5 / nodes))
    [[ $2 != raw ]] || prefix=bench-z:
    for name in $(in_order); do
        # In a subshell: this script ends `server_pid` when it exits, and a TiKV is not its to end.
        server_pid=${processes_of[$name]} server_address=${driver_of[$name]} \
            kvbench_row "${@:2:3}" "$operations" -keys "$key_count" -prefix "$prefix" -settle "${@:6}" \
            >"$work/$name.tsv" &
        loads+=($!)
    done
    for load in "${loads[@]}"; do
        wait "$load" || fail "a load has failed: $1"
    done
    printf '%s\t%s\t%s\n' "$1" "$(cut -f8,10 "$work/other.tsv")" "$(cut -f8,10 "$work/this.tsv")" >>"$work/rounds.tsv"
}
