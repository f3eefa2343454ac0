# Updates of the same keys, again and again. Sourced by scripts/bench.sh, after bench/size.sh.
#
# Versions live for some seconds only, so that disk and reads reach their level within minutes. If lines go on
# growing, garbage collection falls behind.

readonly gc_updates=20000

# `updates [SECONDS [KEYS [LIFE-TIME-SECONDS]]]`
updates() {
    local seconds=${1:-180} gc_keys=${2:-20000} gc_life=${3:-20} folder="$work/gc" began gc_look
    [[ $gc_keys =~ ^[1-9][0-9]{3,7}$ ]] || fail "'$gc_keys' is no number of keys from 1000 on"
    [[ $gc_life =~ ^[1-9][0-9]{0,3}$ ]] || fail "'$gc_life' is no life time in seconds"
    [[ $seconds =~ ^[1-9][0-9]{1,4}$ ]] || fail "'$seconds' is no number of seconds from 10 on"
    gc_look=$((seconds > 300 ? seconds / 20 : 15))
    printf '[gc]\nlife-time = "%ss"\npoll-interval = "2s"\n' "$gc_life" >"$work/config"
    launch_pontoon "$folder" "$(free_port)" --config "$work/config"
    await_ready "$folder"
    printf '%s keys, %s updates a second, versions live for %s s\n' "$gc_keys" "$gc_updates" "$gc_life"
    printf '%8s %9s %9s %10s %15s %12s\n' \
        seconds updates "disk MiB" "get cpu us" "100 rows cpu us" "sweeps cpu s"
    began=$SECONDS
    while ((SECONDS - began < seconds)); do
        gc_line "$((SECONDS - began))" "$(update_for "$gc_look")"
    done
    sleep "$((2 * gc_life))"
    gc_line "at rest" 0
    stop_server TERM
}

# `update_for SECONDS`: writes all keys as often as gc_updates asks for, and prints how many updates it made.
update_for() {
    local end=$((SECONDS + $1)) rounds=0 next
    while ((SECONDS < end)); do
        next=$((${EPOCHREALTIME/[.,]/} + gc_keys * 1000000 / gc_updates))
        gc_bench load >/dev/null
        rounds=$((rounds + 1))
        next=$((next - ${EPOCHREALTIME/[.,]/}))
        ((next <= 0)) || sleep "$((next / 1000000)).$(printf '%06d' "$((next % 1000000))")"
    done
    printf '%s\n' "$((rounds * gc_keys))"
}

gc_bench() {
    "$PONTOON" bench txn "$1" --addr "$server_address" --keys "$gc_keys" --clients 8 --json "${@:2}" ||
        fail "the server failed: see $work"
}

# `gc_line WHEN UPDATES`
gc_line() {
    local get scan
    get=$(gc_cost read-only 10000 --keys-per-txn 1)
    scan=$(gc_cost scan 2000)
    printf '%8s %9s %9s %10s %15s %12s\n' "$1" "$2" "$(du -sm "$work/gc" | cut -f1)" "$get" "$scan" "$(gc_thread)"
}

# Processor time of the thread that sweeps, since the start.
gc_thread() {
    local thread
    for thread in "/proc/$server_pid/task"/*; do
        [[ $(<"$thread/comm") == gc ]] || continue
        awk '{ sub(/.*\) /, ""); printf "%.1f\n", ($12 + $13) / 100 }' "$thread/stat"
    done
}

# `gc_cost WORKLOAD OPERATIONS [FLAGS...]`: processor time of the server for one, in microseconds.
gc_cost() {
    local before
    before=$(server_ticks)
    gc_bench "$1" --ops "$2" "${@:3}" >/dev/null
    printf '%s\n' "$((($(server_ticks) - before) * 10000 / $2))"
}
