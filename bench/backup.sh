# Backup and restore beside the disk's sequential speed, and their effect on clients. Sourced by scripts/bench.sh.

readonly backup_mib=${MIB:-1024}
readonly backup_value_bytes=1000
readonly backup_keys=$((backup_mib * 1024 * 1024 / backup_value_bytes))
# The rate of the limited backup, in MB/s.
readonly backup_limit=${LIMIT:-30}
readonly backup_load_seconds=${SECONDS_A_RUN:-5}

backup() {
    local disk quiet
    need_debian_packages fio jq
    serve "$work/source"
    "$PONTOON" bench raw load --addr "$server_address" --keys "$backup_keys" --value-size "$backup_value_bytes" \
        --clients 4 >/dev/null || fail "the load failed"
    await_rest
    printf '%-58s %12s %12s\n' "$backup_mib MiB of raw keys, values of $backup_value_bytes bytes, one node" target here
    disk=$(disk_speed)
    measured "disk: sequential write and sync" "$disk MB/s"
    timed_ctl "$disk" backup --to "$work/whole"

    quiet=$(foreground_p99)
    measured "p99 of 16 clients that put and get" "$quiet ms"
    p99_during_backups "$quiet" "without a limit"
    p99_during_backups "$quiet" "with --limit $backup_limit" --limit "$backup_limit"
    stop_server TERM
    rm -rf "$work/source"

    serve "$work/target"
    timed_ctl "$disk" restore --from "$work/whole"
    stop_server TERM
}

# Prints the MB/s at which the disk takes a file of the backup's size, past the page cache.
disk_speed() {
    fio --name=sequential --filename="$work/sequential" --size="${backup_mib}M" --rw=write --bs=4M --direct=1 \
        --end_fsync=1 --output-format=json | jq '.jobs[0].write.bw_bytes / 1e6 | round'
    rm "$work/sequential"
}

# `timed_ctl DISK_SPEED COMMAND ARGS...`: the speed of the whole command, a restore's check of all files included.
timed_ctl() {
    local since before bytes speed TIMEFORMAT='%U + %S'
    since=$(now)
    before=$(server_ticks)
    { time "$PONTOON" ctl --addr "$server_address" "${@:2}" >/dev/null 2>&3; } 3>&2 2>"$work/time" ||
        fail "pontoon ctl $2 failed"
    bytes=$(du -sb "$work/whole" | cut -f1)
    speed=$(calculate "$bytes * 1000 / $(($(now) - since))")
    measured "$2" "$speed MB/s"
    measured "$2: CPU seconds of the server" "$(calculate "$(($(server_ticks) - before)) / 100")"
    measured "$2: CPU seconds of the tool" "$(calculate "$(<"$work/time")")"
    figure "$2: share of the disk's speed" at-least 50 " %" "$(calculate "100 * $speed / $1")"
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
        "$PONTOON" ctl --addr "$server_address" backup --to "$work/more/$count" "${@:3}" >/dev/null &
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
