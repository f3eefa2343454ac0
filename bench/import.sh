# The processor time and memory of `pontoon import` and `pontoon export`. Sourced by scripts/bench.sh.

# `import [ROWS]`: rows of a key of 16 bytes and a value of VALUE_BYTES, on one node.
import() {
    local rows=${1:-10000000} bytes=${VALUE_BYTES:-84} order kind
    [[ $rows =~ ^[1-9][0-9]*$ ]] || fail "ROWS must be a number, not '$rows'"
    [[ -x /usr/bin/time ]] || need_debian_packages time
    printf '%s rows of %s bytes. Target: 500000 rows a processor second, 256 MiB for the command.\n' \
        "$rows" "$((16 + bytes))"
    import_line work 'rows/cpu s' 'node, s' 'command, s' 'wall, s' 'command, MiB' 'node, MiB'
    for order in ${ORDERS:-sorted unsorted}; do
        write_rows "$rows" "$bytes" "$order" >"$work/in.csv"
        for kind in ${KINDS:-raw txn}; do
            launch_pontoon "$work/$kind-$order" "$(free_port)"
            await_ready "$work/$kind-$order"
            timed_rows "import $kind, $order" "$rows" import "--$kind" --temp-dir "$work" "$work/in.csv"
            timed_rows "export $kind" "$rows" export "--$kind" "$work/out.csv"
            [[ $order != sorted ]] || cmp "$work/in.csv" "$work/out.csv" || fail "the export differs"
            stop_server TERM
            rm -rf "${work:?}/$kind-$order" "$work/out.csv"
        done
    done
}

# `write_rows ROWS VALUE_BYTES ORDER`: values are slices of a random text of 8 MB, so they hardly compress.
write_rows() {
    head -c 6000000 /dev/urandom | base64 -w $((2 * $2)) | awk -v rows="$1" -v bytes="$2" -v order="$3" '
        length($0) == 2 * bytes { text[lines++] = $0 }
        END {
            print "key,value"
            # A prime step visits each number once, unless it divides the count.
            step = order == "sorted" ? 1 : rows % 6180341 ? 6180341 : 1000003
            for (row = 0; row < rows; row++) {
                printf "user:%011d,%s\n", number, substr(text[int(rand() * lines)], 1 + row % bytes, bytes)
                number = (number + step) % rows
            }
        }'
}

# `timed_rows NAME ROWS ARGS...`: the node's time counts until its compactions have ended.
timed_rows() {
    local before seconds user system kib node command
    await_rest
    before=$(server_ticks)
    echo 5 >"/proc/$server_pid/clear_refs"
    /usr/bin/time -o "$work/time" -f '%e %U %S %M' "$PONTOON" "${@:3}" --addr "$server_address" \
        >"$work/said" 2>&1 || fail "pontoon $3 failed: $(<"$work/said")"
    grep -q "^$2 rows\? $3ed" "$work/said" || fail "not $2 rows: $(<"$work/said")"
    await_rest
    read -r seconds user system kib <"$work/time"
    node=$(calculate "$(($(server_ticks) - before)) / 100")
    command=$(calculate "$user + $system")
    import_line "$1" "$(calculate "$(quotient "$2" "$node + $command")" 0)" "$node" "$command" "$seconds" \
        "$((kib / 1024))" "$(awk '/^VmHWM:/ { printf "%.0f", $2 / 1024 }' "/proc/$server_pid/status")"
}

import_line() { printf '%-22s %11s %9s %11s %9s %13s %10s\n' "$@"; }
