# The cost of permission checks: one node with logins off and on, in turns. Sourced by scripts/bench.sh.
#
# One process serves both turns, so its files, caches and memory are the same. Both turns speak TLS, because Go's
# client is known by its certificate.

readonly permission_rounds=${ROUNDS:-9}
readonly permission_roles=${ROLES:-1000}
readonly permission_ops=${OPS:-200000}

permissions() {
    local keys="$work/authority/tls" flags kind op
    make_certificates
    tls_flags tls "$keys" node
    serve "$work/node" "${flags[@]}"
    add_roles
    printf '%-58s %12s %12s\n' "more processor time a call; median of $permission_rounds rounds" target here
    for kind in raw etcd; do
        local load=(-kind "$kind" -addr "$server_address" -tls "$keys" -prefix "team-$((permission_roles / 2))/" -tsv)
        "$kvbench" "${load[@]}" -op load -clients 4 -batch 100 -ops 100000 >/dev/null
        # Gets come first, while no compaction of the puts runs.
        for op in get put; do
            cost_of_logins "$kind $op, 64 clients, $permission_roles roles" "${load[@]}" -op "$op"
        done
        administer auth enable
        if "$kvbench" "${load[@]}" -prefix team-0/ -op get -clients 1 -ops 1 >/dev/null 2>&1; then
            fail "the user reads the keys of another role, so no permission was checked"
        fi
        administer auth disable
    done
    stop_server TERM
}

# The node's certificate names a user with the role root.
administer() {
    "$PONTOON" ctl --addr "$server_address" "${flags[@]}" "$@" >/dev/null || fail "pontoon ctl $* failed"
}

# Each role has a prefix. The client's certificate names a user with the middle role.
add_roles() {
    local role
    for ((role = 0; role < permission_roles; role++)); do
        administer roles add "team-$role"
        administer roles grant "team-$role" readwrite --prefix "team-$role/"
    done
    administer users add root --no-password --role root
    administer users add node --no-password --role root
    administer users add client --no-password --role "team-$((permission_roles / 2))"
}

# `cost_of_logins WHAT KVBENCH-FLAGS...`
cost_of_logins() {
    local round switch ratios=()
    local -A rate
    for ((round = 0; round < permission_rounds; round++)); do
        for switch in $( ((round % 2)) && echo enable disable || echo disable enable); do
            administer auth "$switch"
            rate[$switch]=$("$kvbench" "${@:2}" -pids "$server_pid" -clients 64 -ops "$permission_ops" | cut -f10)
        done
        ratios+=("$(calculate "100 * ${rate[disable]} / ${rate[enable]} - 100" 1)")
    done
    figure "$1" at-most 3 " %" "$(median "${ratios[@]}")"
    printf '  rounds: %s\n' "${ratios[*]}"
}
