# The cost of TLS: operations per processor second of the server, beside plain text. Sourced by scripts/bench.sh.

readonly tls_seconds=${SECONDS_A_RUN:-4}
readonly tls_rounds=3

tls() {
    local keys="$work/authority/tls" workload round mode flags
    local -A pid_of address_of runs
    need_debian_packages jq
    make_certificates
    for mode in plain tls; do
        tls_flags "$mode" "$keys" node
        serve "$work/$mode" "${flags[@]}"
        all_pids+=("$server_pid")
        pid_of[$mode]=$server_pid address_of[$mode]=$server_address
        tls_flags "$mode" "$keys" client
        "$PONTOON" bench raw load --addr "$server_address" "${flags[@]}" >/dev/null || fail "the load failed"
    done
    printf '%-58s %12s %12s\n' "64 clients, values of 100 bytes, median of $tls_rounds runs" target here
    for workload in put get; do
        runs=([plain]='' [tls]='')
        # The modes alternate, so that a drift of the machine affects both.
        for ((round = 0; round < tls_rounds; round++)); do
            for mode in plain tls; do
                server_pid=${pid_of[$mode]}
                tls_flags "$mode" "$keys" client
                runs[$mode]+=" $(tls_run "$workload" --addr "${address_of[$mode]}" "${flags[@]}")"
            done
        done
        # shellcheck disable=SC2086 # lists of numbers
        tls_report "$workload" "$(median ${runs[plain]})" "$(median ${runs[tls]})"
    done
    for mode in plain tls; do
        server_pid=${pid_of[$mode]}
        stop_server TERM
    done
    all_pids=()
}

# Has `pontoon dev --tls` create certificates in $work/authority/tls.
make_certificates() {
    "$PONTOON" dev --tls --nodes 1 --listen "127.0.0.1:$(free_port)" --data-dir "$work/authority" \
        >"$work/authority.ready" 2>"$work/authority.log" &
    server_pid=$!
    await_ready "$work/authority"
    stop_server TERM
}

# `tls_flags plain|tls FOLDER HOLDER`: sets the array `flags`.
tls_flags() {
    flags=()
    [[ $1 == plain ]] || flags=(--ca "$2/ca.pem" --cert "$2/$3.pem" --key "$2/$3.key")
}

# `tls_run WORKLOAD FLAGS...`: prints the operations per processor second of the server.
tls_run() {
    local before operations
    before=$(server_ticks)
    operations=$("$PONTOON" bench raw "$@" --clients 64 --duration "${tls_seconds}s" --json | jq .operations) ||
        fail "pontoon bench raw $1 failed"
    printf '%s\n' "$((operations * 100 / ($(server_ticks) - before)))"
}

# `tls_report WORKLOAD PLAIN TLS`
tls_report() {
    measured "$1, plain text, per server CPU second" "$2"
    measured "$1, TLS, per server CPU second" "$3"
    figure "$1, cost of TLS" at-most 15 " %" "$(calculate "100 * (1 - $3 / $2)")"
}
