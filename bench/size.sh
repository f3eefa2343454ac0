# How costs grow with the amount of data. Sourced by scripts/bench.sh.
#
# Each size has a server of its own, and beside it runs a server with the smallest size. Both get the same calls in
# turns of two seconds, so that other load on the machine cancels out of the last column: the processor time of a call
# beside that on the small store. The largest size is measured once more with a cache for a tenth of its data.

readonly size_clients=64 size_value=100 size_turns=3 size_turn=2s
# A key has 20 bytes.
readonly size_row_bytes=$((20 + size_value))

declare -A size_pid size_address size_keys size_flags=(
    [raw get]="raw get"
    [raw scan 100]="raw scan"
    [raw scan 10000]="raw scan --scan-length 10000"
    [raw put]="raw put"
    [txn get]="txn read-only --keys-per-txn 1"
    [txn scan 100]="txn scan"
    [txn put]="txn update --keys-per-txn 1"
)

# `sizes [KEYS...]`
sizes() {
    local sizes=("$@") keys kind
    ((${#sizes[@]})) || sizes=(100000 1000000 10000000)
    for keys in "${sizes[@]}"; do
        [[ $keys =~ ^[1-9][0-9]{3,9}$ ]] || fail "'$keys' is no number of keys from 1000 on"
    done
    size_keys[small]=${sizes[0]}
    ((${#sizes[@]} == 1)) || sizes=("${sizes[@]:1}")
    for keys in "${sizes[@]}"; do
        size_keys[large]=$keys
        for kind in raw txn; do
            say "bench: $keys keys, $kind"
            start_store small
            store_bench "$kind" load >/dev/null
            start_store large
            "measure_$kind" "$((keys == sizes[-1]))"
            remove_store small
            remove_store large
        done
    done >"$work/rows"
    cat "$work/notes"
    awk -F '\t' -v small="${size_keys[small]}" -f bench/size.awk "$work/rows"
}

# `measure_raw IS-LARGEST`
measure_raw() {
    load_in_tenths raw
    restart_and_warm
    compare all "raw get" "raw scan 100" "raw scan 10000"
    if (($1)); then
        with_small_cache "raw get" "raw scan 100"
        fill_cache raw
    fi
    compare all "raw put"
    ((!$1)) || { puts_beside_compactions && delete_all; }
}

# `measure_txn IS-LARGEST`
measure_txn() {
    load_in_tenths txn
    fill_cache txn
    compare all "txn get" "txn scan 100"
    if (($1)); then
        with_small_cache "txn get"
        fill_cache txn
    fi
    compare all "txn put"
}

# `start_store NAME [FLAGS...]`: on the folder of that name.
start_store() {
    rm -f "$work/$1.ready"
    launch_pontoon "$work/$1" "$(free_port)" "${@:2}"
    all_pids+=("$server_pid")
    size_pid[$1]=$server_pid
    size_address[$1]=$server_address
    await_ready "$work/$1"
    store=$1
}

# `use_store NAME`: the following calls go there.
use_store() { store=$1 server_pid=${size_pid[$1]} server_address=${size_address[$1]}; }

stop_store() {
    local pid left=()
    use_store "$1"
    for pid in "${all_pids[@]}"; do
        [[ $pid == "$server_pid" ]] || left+=("$pid")
    done
    stop_server TERM
    all_pids=("${left[@]}")
}

remove_store() {
    stop_store "$1"
    rm -rf "${work:?}/$1"
}

# `store_bench ARGS...`: the report of `pontoon bench`, over all keys of the store unless `keys` is set.
store_bench() {
    "$PONTOON" bench "$@" --addr "$server_address" --keys "${bench_keys:-${size_keys[$store]}}" --json \
        --clients "${bench_clients:-$size_clients}" --value-size "${bench_value:-$size_value}" ||
        fail "the server failed: $(tail -n 3 "$work/$store.log")"
}

# `note FORMAT ARGS...`: a line about the large store, printed above the table.
note() {
    # shellcheck disable=SC2059 # the callers' formats are literals
    printf "%9d keys: $1\n" "${size_keys[large]}" "${@:2}" >>"$work/notes"
}

# MiB of the store's folder. Files may go while they are counted.
store_mib() { { du -sm "$work/$store" 2>/dev/null || true; } | cut -f1; }

# `load_in_tenths KIND`
load_in_tenths() {
    local keys=${size_keys[large]} first last
    first=$(number per_second "$(bench_keys=$((keys / 10)) store_bench "$1" load)")
    bench_keys=$((keys - keys / 10)) store_bench "$1" load --first-key "$((keys / 10))" >/dev/null
    last=$(number per_second "$(store_bench "$1" load --first-key "$((keys - keys / 10))")")
    note '%s load: %.0f rows a second in the first tenth, %.0f in the last: %s' \
        "$1" "$first" "$last" "$(quotient "$last" "$first")"
    await_rest
    note '%s at rest: %d MiB of keys and values take %d MiB of disk, the raft log included' \
        "$1" "$((keys * size_row_bytes >> 20))" "$(store_mib)"
}

# `fill_cache KIND`: long scans read each row four times on average.
fill_cache() {
    bench_clients=4 store_bench "$1" scan --scan-length 10000 --ops "$((size_keys[large] / 2500 + 1))" >/dev/null
}

# A restart, and gets for a minute at ten million keys.
restart_and_warm() {
    local began seconds=$((size_keys[large] * 60 / 10000000 + 1))
    stop_store large
    began=$(now)
    start_store large
    "$PONTOON" shell --addr "$server_address" -e 'get kvbench:000000000007' >/dev/null
    note 'restart: the first read is answered after %d ms' "$((($(now) - began) / 1000000))"
    store_bench raw get --duration "${seconds}s" --seed 0 >/dev/null
    compare "${seconds} s" "raw get"
    fill_cache raw
}

# `with_small_cache CALL...`
with_small_cache() {
    stop_store large
    printf '[storage]\nblock-cache-mib = %s\n' "$((size_keys[large] * size_row_bytes / 10 / 1048576 + 1))" >"$work/config"
    start_store large --config "$work/config"
    turn "$1" 0 >/dev/null
    turn "$1" 99 >/dev/null
    compare "a tenth" "$@"
    stop_store large
    start_store large
}

# `compare CACHED CALL...`: the turns of both stores, as lines for bench/size.awk.
compare() {
    local call seed name
    for call in "${@:2}"; do
        for ((seed = 1; seed <= size_turns; seed++)); do
            for name in small large; do
                use_store "$name"
                printf '%s\t%s\t%s\t%s\t%s\n' "${size_keys[large]}" "$1" "$call" "$name" "$(turn "$call" "$RANDOM")"
            done
        done
    done
}

# `turn CALL SEED`: calls, seconds, p50 and p99 in ms, the server's hundredths of a second, and its reads of files.
turn() {
    local flags ticks reads report
    read -r -a flags <<<"${size_flags[$1]}"
    ticks=$(server_ticks)
    reads=$(server_reads)
    report=$(store_bench "${flags[@]}" --duration "$size_turn" --seed "$2")
    printf '%s\t%s\t%s\t%s\t%s\t%s\n' "$(number operations "$report")" "$(number seconds "$report")" \
        "$(number p50_ms "$report")" "$(number p99_ms "$report")" \
        "$(($(server_ticks) - ticks))" "$(($(server_reads) - reads))"
}

server_reads() { awk '$1 == "syscr:" { print $2 }' "/proc/$server_pid/io"; }

# Puts, a second at a time, until ten such seconds have had a compaction from beginning to end.
puts_beside_compactions() {
    local calm=() busy=() deadline=$((SECONDS + 90)) before p99 mib most=0
    while ((${#busy[@]} < 10 && SECONDS < deadline)); do
        before=$(metric pontoon_engine_running_compactions)
        p99=$(number p99_ms "$(store_bench raw put --duration 1s --seed "$RANDOM")")
        if is_compacting; then
            ((before == 0)) || busy+=("$p99")
        elif ((before == 0)); then
            calm+=("$p99")
        fi
        mib=$(store_mib)
        ((mib < most)) || most=$mib
    done
    if ((${#busy[@]} && ${#calm[@]})); then
        note 'p99 of puts: %.2f ms without a compaction, %.2f ms during one: %s' "$(median "${calm[@]}")" \
            "$(median "${busy[@]}")" "$(quotient "$(median "${busy[@]}")" "$(median "${calm[@]}")")"
    fi
    note 'the folder had up to %d MiB while random keys were overwritten' "$most"
}

# The compactions of the deleted regions follow each other with rests, so this waits for the space, not for silence.
delete_all() {
    local began=$SECONDS logs_mib=200
    "$PONTOON" shell --addr "$server_address" -e 'delete-range kvbench: kvbench;' >/dev/null
    while (($(store_mib) > logs_mib && SECONDS - began < 300)); do
        sleep 1
    done
    note 'all keys deleted: %d MiB are left after %d s' "$(store_mib)" "$((SECONDS - began))"
}

# `large_values`: a GiB of each size is loaded, and three GiB overwritten at random.
large_values() {
    local kib count ticks report get peak putter
    printf '%9s %12s %8s %8s %8s %18s %18s %9s %9s\n' \
        "value KiB" "MiB a second" "p50 ms" "p99 ms" "max ms" "put, cpu ms a MiB" "get, cpu ms a MiB" "peak MiB" "files MiB"
    for kib in 64 1024 4096 8100; do
        local bench_value=$((kib * 1024)) bench_clients=16
        count=$((1048576 / kib))
        size_keys[large]=$count
        start_store large "$@"
        store_bench raw load --batch 1 >/dev/null
        await_rest
        ticks=$(server_ticks)
        store_bench raw put --ops "$((3 * count))" >"$work/report" &
        putter=$! peak=0
        while kill -0 "$putter" 2>/dev/null; do
            peak=$({ echo "$peak" && data_file_mib; } | sort -n | tail -n 1)
            sleep 0.2
        done
        wait "$putter"
        report=$(<"$work/report")
        await_rest
        get=$(server_ticks)
        store_bench raw get --ops "$count" >/dev/null
        printf '%9d %12.0f %8.0f %8.0f %8.0f %18s %18s %9d %9d\n' "$kib" "$(quotient 3072 "$(number seconds "$report")")" \
            "$(number p50_ms "$report")" "$(number p99_ms "$report")" "$(number max_ms "$report")" \
            "$(quotient "$((10 * (get - ticks)))" 3072)" "$(quotient "$((10 * ($(server_ticks) - get)))" 1024)" \
            "$(awk '/^VmHWM:/ { print int($2 / 1024) }' "/proc/$server_pid/status")" "$peak"
        remove_store large
    done
}

# MiB of the store's tables and blob files. Files may go while they are counted.
data_file_mib() {
    { find "$work/$store/engine" \( -name '*.sst' -o -name '*.blob' \) -printf '%s\n' 2>/dev/null || true; } |
        awk '{ bytes += $1 } END { print int(bytes / 1048576) }'
}

# `many_versions [KEYS]`: transactions on keys with ten versions each, beside 100,000 keys with a single version.
many_versions() {
    local version
    size_keys=([small]=100000 [large]=${1:-1000000})
    [[ ${size_keys[large]} =~ ^[1-9][0-9]{3,9}$ ]] || fail "'$1' is no number of keys from 1000 on"
    start_store small
    store_bench txn load >/dev/null
    start_store large
    for ((version = 1; version <= 10; version++)); do
        store_bench txn load --seed "$version" >/dev/null
    done
    await_rest
    note 'ten versions of each take %d MiB of disk' "$(store_mib)"
    fill_cache txn
    compare all "txn get" "txn scan 100" "txn put" >"$work/rows"
    remove_store small
    remove_store large
    cat "$work/notes"
    awk -F '\t' -v small="${size_keys[small]}" -f bench/size.awk "$work/rows"
}

# `number NAME JSON`: the first field of that name.
number() { grep -o "\"$1\":[0-9.e+-]*" <<<"$2" | head -n 1 | cut -d: -f2; }
