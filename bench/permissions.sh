# The cost of permission checks: two nodes, one with logins off and one with logins on. Sourced by scripts/bench.sh.
#
# The nodes swap their parts within each round, so their files, caches and memory weigh on both sides. Both speak TLS,
# because Go's client is known by its certificate. Rounds are many and short, so the median is of a round without a flush.

readonly permission_rounds=${ROUNDS:-41}
readonly permission_roles=${ROLES:-1000}
readonly permission_ops=${OPS:-8000}

permissions() {
    local keys="$work/authority/tls" flags kind op node addresses=()
    make_certificates
    tls_flags tls "$keys" node
    for node in 0 1; do
        serve "$work/node-$node" "${flags[@]}"
        all_pids+=("$server_pid") addresses+=("$server_address")
        add_roles "$node"
    done
    printf '%-58s %12s %12s\n' "more processor time a call; median of $permission_rounds rounds" target here
    for kind in raw etcd; do
        local load=(-kind "$kind" -tls "$keys" -prefix "team-$((permission_roles / 2))/")
        for node in 0 1; do
            "$kvbench" "${load[@]}" -addr "${addresses[node]}" -op load -clients 4 -batch 100 -ops 100000 >/dev/null
        done
        # Gets come first, while no compaction of the puts runs.
        for op in get put; do
            cost_of_logins "$kind $op, 64 clients, $permission_roles roles" "${load[@]}" -op "$op"
        done
        administer 0 auth enable
        if "$kvbench" "${load[@]}" -addr "${addresses[0]}" -prefix team-0/ -op get -clients 1 -ops 1 >/dev/null 2>&1; then
            fail "the user reads the keys of another role, so no permission was checked"
        fi
        administer 0 auth disable
    done
    for server_pid in "${all_pids[@]}"; do
        stop_server TERM
    done
    all_pids=()
}

# `administer NODE WORDS...`. The node's certificate names a user with the role root.
administer() {
    "$PONTOON" ctl --addr "${addresses[$1]}" "${flags[@]}" "${@:2}" >/dev/null || fail "pontoon ctl ${*:2} failed"
}

# Each role has a prefix. The client's certificate names a user with the middle role.
add_roles() {
    local role
    for ((role = 0; role < permission_roles; role++)); do
        administer "$1" roles add "team-$role"
        administer "$1" roles grant "team-$role" readwrite --prefix "team-$role/"
    done
    administer "$1" users add root --no-password --role root
    administer "$1" users add node --no-password --role root
    administer "$1" users add client --no-password --role "team-$((permission_roles / 2))"
}

# `cost_of_logins WHAT KVBENCH-FLAGS...`
cost_of_logins() {
    local round on off ratio=() ratios=()
    for ((round = 0; round < permission_rounds; round++)); do
        for on in 0 1; do
            off=$((1 - on))
            administer "$off" auth disable
            administer "$on" auth enable
            ratio[on]=$(cost_ratio "${addresses[off]}" "${all_pids[off]}" "${addresses[on]}" "${all_pids[on]}" \
                "${@:2}" -clients 64 -ops "$permission_ops")
        done
        ratios+=("$(calculate "100 * sqrt(${ratio[0]} * ${ratio[1]}) - 100" 1)")
    done
    figure "$1" at-most 3 " %" "$(median "${ratios[@]}")"
    printf '  rounds: %s\n' "${ratios[*]}"
}
