# The cost of encryption at rest: one program with and without it. Sourced by scripts/bench.sh.

readonly encryption_rounds=${ROUNDS:-7}

encryption() {
    printf '%-58s %12s %12s\n' "more processor time a call; median of $encryption_rounds rounds" target here
    cost_of_encryption 100 1000000 300000 8
    cost_of_encryption 65536 8000 8000 20
}

# `cost_of_encryption VALUE_BYTES KEYS OPERATIONS TARGET`. The cache is small, so most gets read a file.
cost_of_encryption() {
    local method op round ratio ratios
    local -A pid_of address_of
    local load=(-kind raw -size "$1" -keys "$2" -random)
    od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$work/master.key"
    for method in plaintext aes256-ctr; do
        printf '%s\n' "storage.block-cache-mib = 16" "[security.encryption]" "data-encryption-method = '$method'" \
            "master-key = { type = 'file', path = '$work/master.key' }" >"$work/$method.toml"
        launch_pontoon "$work/$1-$method" "$(free_port)" --config "$work/$method.toml"
        all_pids+=("$server_pid")
        await_ready "$work/$1-$method"
        pid_of[$method]=$server_pid address_of[$method]=$server_address
        "$kvbench" "${load[@]}" -addr "$server_address" -op load -clients 4 -batch 16 -ops "$2" >/dev/null
    done
    for op in put get; do
        ratios=()
        for ((round = 0; round < encryption_rounds; round++)); do
            ratio=$(cost_ratio "${address_of[plaintext]}" "${pid_of[plaintext]}" "${address_of[aes256-ctr]}" \
                "${pid_of[aes256-ctr]}" "${load[@]}" -op "$op" -clients 64 -ops "$3")
            ratios+=("$(calculate "100 * $ratio - 100" 1)")
        done
        figure "$op of $1 bytes, 64 clients" at-most "$4" " %" "$(median "${ratios[@]}")"
        printf '  rounds: %s\n' "${ratios[*]}"
    done
    for server_pid in "${all_pids[@]}"; do
        stop_server TERM
    done
    all_pids=()
}
