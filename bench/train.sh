# The work by whose profile `./x package --tuned` compiles. Sourced by scripts/bench.sh, after bench/kinds.sh.
#
# Its keys, values, batches and numbers of clients are none of `./x bench against`, which judges the result. Code that
# runs here only a few times is compiled for size, so each kind of work that costs users time gets some seconds.

train() {
    local nodes kind
    local -a started
    for nodes in 1 3; do
        # One node reads from memory. Three read from files, and cut and move their regions.
        : >"$work/config"
        ((nodes == 1)) || printf '%s\n' 'storage.block-cache-mib = 8' 'gc.life-time = "5s"' \
            'coprocessor = { region-max-size = "24MiB", region-split-size = "16MiB" }' >"$work/config"
        for kind in txn raw etcd; do
            say "training: $kind on $nodes node(s)"
            started=()
            start_cluster this "$nodes"
            "train_$kind"
            # A program writes its counts as it ends.
            stop_nodes "${started[@]}"
            all_pids=()
        done
    done
}

train_txn() {
    local rows=(-prefix t/accounts/by-number/ -size $((nodes == 1 ? 40 : 320)) -keys $((240000 / nodes)))
    practise txn load 6 240000 -batch 120
    practise txn get 48 60000
    practise txn getat 48 30000
    practise txn put 48 30000
    practise txn put 2 3000
    practise txn2pc put 24 15000
    practise txn put2 24 9000
    practise txn2pc swap 24 9000
    practise txn lock 24 12000
    practise txn scan 12 6000 -batch 70
    practise txn rscan 12 6000 -batch 70
    practise_in_bulk txn
}

train_raw() {
    local rows=(-prefix r: -size $((nodes == 1 ? 200 : 24)) -keys $((600000 / nodes)))
    practise raw load 6 600000 -batch 120
    practise raw get 48 90000
    practise raw put 48 90000
    run_tool shell --addr "${driver_of[this]}" -e 'delete-range r:000000001000 r:000000002000'
    practise raw mix 24 60000
    practise raw mix 2 9000
    practise raw scan 12 6000 -batch 70
    practise raw rscan 12 6000 -batch 70
    practise_in_bulk raw
    rows=(-prefix r:large: -size 45000 -keys $((2400 / nodes)))
    practise raw put 12 12000
    practise raw get 12 6000
}

train_etcd() {
    local rows=(-prefix /registry/pods/ -size 700 -keys 3000)
    practise etcd put 32 18000
    practise etcd get 32 18000
    practise etcd watch 4 900 -streams 30
}

# `practise KIND OP CLIENTS OPERATIONS [MORE...]`, on the `rows`.
practise() {
    server_address=${driver_of[this]} server_pid=${processes_of[this]} \
        kvbench_row "${@:1:3}" $(($4 / nodes)) "${rows[@]}" "${@:5}" >/dev/null
}

# `practise_in_bulk KIND`: files and backups.
practise_in_bulk() {
    local at=(--addr "${driver_of[this]}") file="$work/rows.csv"
    ((nodes == 1)) || return 0
    run_tool export "${at[@]}" "--$1" "$file"
    run_tool ctl backup "${at[@]}" --timeout 600 --to "$work/backup"
    start_node "restored-$1"
    run_tool ctl restore --addr "$server_address" --timeout 600 --from "$work/backup"
    stop_nodes "restored-$1"
    start_node "imported-$1"
    run_tool import --addr "$server_address" "--$1" "$file"
    stop_nodes "imported-$1"
    rm -r "$work/backup" "$file"
}

run_tool() { "$PONTOON" "$@" >"$work/tool.log" 2>&1 || fail "pontoon $* failed: $(tail -n 1 "$work/tool.log")"; }
