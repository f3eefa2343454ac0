# The change feed and the continuous backup on three nodes. Sourced by scripts/bench.sh, after bench/etcd.sh.

readonly change_rounds=${ROUNDS:-6}
readonly change_puts=${OPS:-40000}
readonly change_rows=${ROWS:-1000000}
readonly change_regions=${REGIONS:-10000}

# `changes [PART...]`
changes() {
    local part
    (($#)) || set -- delay puts catch-up idle
    printf '%-58s %12s %12s\n' "what is to be reached" target here
    : >"$work/config"
    for part in "$@"; do
        [[ $part =~ ^(delay|puts|catch-up|idle)$ ]] || fail "unknown part '$part': there are delay, puts, catch-up and idle"
        start_pontoons 3
        # The listener of kvbench follows no leader that moves, and no region that merges.
        ctl "${addresses[1]}" set leader-schedule-limit 0 >/dev/null
        ctl "${addresses[1]}" set merge-schedule-limit 0 >/dev/null
        "changes_${part/-/_}"
        end_part
    done
}

on_nodes() { "$kvbench" -kind txn -addr "${endpoints[pontoon]}" -pids "${processes[pontoon]}" "$@"; }

# `listen_for SECONDS WRITERS`: the p99 of the delay and of the lag, and the percent of a core.
listen_for() { on_nodes -op listen -clients 1 -ops "$1" -streams "$2" | tail -1 || fail "the listener failed"; }

ticks_of_pontoons() {
    local name sum=0
    for name in 1 2 3; do
        sum=$((sum + $(server_pid=${pids[$name]} server_ticks)))
    done
    printf '%s\n' "$sum"
}

changes_delay() {
    local delay lag
    read -r delay lag _ <<<"$(listen_for 15 8)"
    figure "from a commit's answer to its event, p99" at-most 20 " ms" "$delay"
    figure "lag of the resolved timestamp beside 8 writers, p99" at-most 300 " ms" "$lag"
}

# `dearer ADDRESS PIDS ADDRESS PIDS`: the percent that a put costs the second cluster more than the first.
dearer() {
    local ratio
    ratio=$(cost_ratio "$@" -kind txn -op put -clients 64 -ops "$change_puts")
    calculate "100 * $ratio - 100" 1
}

# `until_nobody_listens NAME...`
until_nobody_listens() {
    local name
    for name in "$@"; do
        until curl -s "http://${addresses[$name]}/metrics" | grep '^pontoon_change_listeners 0' >/dev/null; do
            sleep 0.5
        done
    done
}

# Two clusters get the same puts at the same time, and take turns at being followed.
changes_puts() {
    local round listener watch=() log=() lags=()
    start_node 1b ""
    start_node 2b "${addresses[1b]}"
    start_node 3b "${addresses[1b]}"
    wait_for_replicas "${addresses[1b]}"
    local plain=("${addresses[1]}" "${processes[pontoon]}")
    local followed=("${addresses[1b]}" "${pids[1b]},${pids[2b]},${pids[3b]}")
    dearer "${plain[@]}" "${followed[@]}" >/dev/null
    for ((round = 0; round < change_rounds; round++)); do
        "$PONTOON" watch --addr "${followed[0]}" >/dev/null 2>&1 &
        listener=$!
        watch+=("$(dearer "${plain[@]}" "${followed[@]}")")
        kill "$listener"
        until_nobody_listens {1,2,3}{,b}
        ctl "${followed[0]}" backup schedule --to "$work/backups-$round" >/dev/null 2>&1
        log+=("$(dearer "${plain[@]}" "${followed[@]}")")
        lags+=("$(ctl "${followed[0]}" --json backup schedule |
            python3 -c 'import json, sys; print(json.load(sys.stdin)["log"]["lag_seconds"])')")
        ctl "${followed[0]}" backup schedule --stop >/dev/null
        until_nobody_listens {1,2,3}{,b}
        set -- "${plain[@]}"
        plain=("${followed[@]}") followed=("$@")
    done
    figure "more processor time a put, with a watch of all keys" at-most 15 " %" "$(median "${watch[@]}")"
    figure "more processor time a put, with the log" at-most 15 " %" "$(median "${log[@]}")"
    figure "age of the restorable point after the puts, at most" at-most 15 " s" \
        "$(printf '%s\n' "${lags[@]}" | sort -n | tail -1)"
    printf '  rounds: watch %s; log %s\n' "${watch[*]}" "${log[*]}"
}

changes_catch_up() {
    local before heard
    on_nodes -op load -clients 4 -batch 250 -ops "$change_rows" -keys "$change_rows" >/dev/null || fail "the load failed"
    # Flushes and compactions of the load must not count.
    sleep 10
    before=$(ticks_of_pontoons)
    heard=$("$PONTOON" watch --addr "${endpoints[pontoon]}" --from 0 --until now 2>/dev/null | grep -c '^  put')
    ((heard == change_rows)) || fail "the watch has heard $heard changes"
    figure "changes that a catch-up reads in a processor second" at-least 1000000 "" \
        "$((100 * heard / ($(ticks_of_pontoons) - before)))"
}

changes_idle() {
    local before alone lag share
    "$PONTOON" bench regions "$change_regions" --addr "${addresses[1]}" >/dev/null || fail "no regions"
    # All regions go to sleep, and the placement driver has heard of each.
    sleep 30
    before=$(ticks_of_pontoons)
    sleep 20
    alone=$(calculate "($(ticks_of_pontoons) - $before) / 20" 2)
    read -r _ lag share <<<"$(listen_for 20 0)"
    figure "lag with $change_regions idle regions, p99" at-most 300 " ms" "$lag"
    figure "their listener's share of a core, on all nodes" at-most 3 " %" "$(calculate "$share - $alone" 2)"
    printf '  all nodes: %s %% without the listener, %s %% with it\n' "$alone" "$share"
}
