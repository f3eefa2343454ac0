# The processor time and memory of backup and restore, and their effect on clients. Sourced by scripts/bench.sh.

readonly backup_mib=${MIB:-2048}
readonly backup_value_bytes=${VALUE_BYTES:-1000}
readonly backup_keys=$((backup_mib * 1024 * 1024 / backup_value_bytes))
# The rate of the limited backup, in MB/s.
readonly backup_limit=${LIMIT:-30}
readonly backup_load_seconds=${SECONDS_A_RUN:-5}
# The processor seconds a GiB of the last measured commands, by program and command.
declare -A backup_cost

# `backup [PROGRAM]`: beside another program of Pontoon, if one is named.
backup() {
    local kind command
    need_debian_packages jq time
    [[ -z ${1:-} || -x $1 ]] || fail "$1 is no program"
    for kind in ${KINDS:-raw txn}; do
        printf '%-58s %12s %12s\n' "$backup_mib MiB of $kind keys, values of $backup_value_bytes bytes, one node" \
            target here
        serve "$work/source"
        "$PONTOON" bench "$kind" load --addr "$server_address" --keys "$backup_keys" \
            --value-size "$backup_value_bytes" --clients 4 >/dev/null || fail "the load failed"
        await_rest
        stop_server TERM
        if [[ -n ${1:-} ]]; then
            PONTOON=$1 there other
            PONTOON=$1 back other
        fi
        there this
        [[ $kind != raw || $backup_load_seconds == 0 ]] || effect_on_clients
        # So the run needs room for the data twice, and not three times.
        rm -rf "$work/source"
        back this
        for command in ${1:+backup restore}; do
            figure "$command: processor time, of the other program's" at-most \
                "$([[ $command == backup ]] && echo 0.6 || echo 0.5)" "" \
                "$(quotient "${backup_cost[this $command]}" "${backup_cost[other $command]}")"
        done
    done
}

# `there NAME`, `back NAME`: node and command are the program $PONTOON.
there() {
    serve "$work/source"
    timed_ctl "$1" backup --to "$work/whole"
    stop_server TERM
}

back() {
    serve "$work/target"
    timed_ctl "$1" restore --from "$work/whole"
    stop_server TERM
    rm -rf "$work/whole" "$work/target"
}

# `timed_ctl NAME COMMAND ARGS...`: the node's time counts until its compactions have ended.
timed_ctl() {
    local before rest seconds user system command_kib node command peak
    await_rest
    before=$(server_ticks)
    rest=$(server_memory)
    echo 5 >"/proc/$server_pid/clear_refs"
    /usr/bin/time -o "$work/time" -f '%e %U %S %M' "$PONTOON" ctl --addr "$server_address" "${@:2}" \
        >/dev/null 2>"$work/errors" || fail "pontoon ctl $2 failed: $(<"$work/errors")"
    await_rest
    read -r seconds user system command_kib <"$work/time"
    node=$(calculate "$(($(server_ticks) - before)) / 100 * 1024 / $backup_mib")
    command=$(calculate "($user + $system) * 1024 / $backup_mib")
    backup_cost[$1 $2]=$(calculate "$node + $command")
    peak=$(awk -v rest="$rest" '/^VmHWM:/ { printf "%.0f", $2 / 1024 - rest }' "/proc/$server_pid/status")
    measured "$1, $2" "$(calculate "$backup_mib * 1.048576 / $seconds" 0) MB/s"
    measured "$1, $2: processor seconds a GiB, node + command" "$node + $command"
    figure "$1, $2: memory of the node above its rest" at-most 256 " MiB" "$peak"
    figure "$1, $2: memory of the command" at-most 256 " MiB" "$((command_kib / 1024))"
}

effect_on_clients() {
    local quiet
    serve "$work/source"
    quiet=$(foreground_p99)
    measured "p99 of 16 clients that put and get" "$quiet ms"
    p99_during_backups "$quiet" "without a limit"
    p99_during_backups "$quiet" "with --limit $backup_limit" --limit "$backup_limit"
    stop_server TERM
}

# Prints the larger of the p99 of puts and the p99 of gets, in milliseconds.
foreground_p99() {
    "$PONTOON" bench raw mixed --addr "$server_address" --keys "$backup_keys" --value-size "$backup_value_bytes" \
        --clients 16 --duration "${backup_load_seconds}s" --json | jq '[.latencies[].p99_ms] | max * 100 | round / 100'
}

# `p99_during_backups QUIET_P99 NAME [FLAGS...]`: backups follow each other for as long as the clients run.
p99_during_backups() {
    local clients p99 count=0
    foreground_p99 >"$work/p99" &
    clients=$!
    while kill -0 "$clients" 2>/dev/null; do
        count=$((count + 1))
        "$PONTOON" ctl --addr "$server_address" backup --to "$work/more/$count" "${@:3}" >/dev/null 2>&1 &
        all_pids=("$!")
        wait -n "$clients" "${all_pids[0]}" || fail "a backup or the clients failed"
    done
    kill "${all_pids[0]}" 2>/dev/null || true
    wait "${all_pids[0]}" 2>/dev/null || true
    all_pids=()
    rm -rf "$work/more"
    p99=$(<"$work/p99")
    measured "p99 during a backup $2" "$p99 ms"
    figure "p99 during a backup $2, times the usual" at-most 2 "" "$(calculate "$p99 / $1")"
}
