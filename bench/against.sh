# This build beside another program of Pontoon. Sourced by scripts/bench.sh, after bench/kinds.sh.
#
# Both servers get the loads of `./x bench --quick` and `./x bench txn --quick` in turns, so that other load on the
# machine falls on both alike. The kinds of work of bench/kinds.sh follow.

readonly against_rounds=${ROUNDS:-5}

# `against PROGRAM [PART...]`: the parts are `quick`, and the kinds of work on `1` node and on `3`.
against() {
    local program=${1:-} part
    [[ -x $program ]] || fail "./x bench against needs the path of another program of Pontoon"
    shift
    (($#)) || set -- quick 1 3
    for part; do
        case $part in
            quick) quick_loads "$program" ;;
            1 | 3) all_kinds "$part" other "$program" ;;
            *) fail "./x bench against has the parts quick, 1 and 3, not '$part'" ;;
        esac
    done
}

quick_loads() {
    local -A program_of=([other]=$1 [this]=$PONTOON) pid_of address_of
    local kind name clients
    printf '%-22s %30s %30s\n' "" "calls a server CPU second" "calls a second"
    printf '%-7s %-6s %7s %11s %11s %6s %11s %11s %6s\n' kind call clients other this ratio other this ratio
    for kind in raw txn; do
        for name in other this; do
            PONTOON=${program_of[$name]} launch_pontoon "$work/$kind-$name" "$(free_port)"
            all_pids+=("$server_pid")
            pid_of[$name]=$server_pid address_of[$name]=$server_address
            await_ready "$work/$kind-$name"
            kvbench_row "$kind" load 4 "$keys" -batch 100 >/dev/null
        done
        "loads_of_$kind"
        for server_pid in "${all_pids[@]}"; do
            stop_server TERM
        done
        all_pids=()
    done
}

loads_of_raw() {
    for clients in 1 16 64; do
        in_turns raw put "$clients" "$(operations "$clients" 4)"
        in_turns raw get "$clients" "$(operations "$clients" 2)"
        in_turns raw mix "$clients" "$(operations "$clients" 4)"
    done
}

loads_of_txn() {
    local call
    for call in put get getat put2 swap; do
        in_turns txn "$call" 64 "$(operations 64 8)"
    done
    in_turns txn2pc put 64 "$(operations 64 8)"
}

# `in_turns KIND OP CLIENTS OPERATIONS`: a line with the medians of the rounds, and of their ratios.
in_turns() {
    local round name fields figure
    local -A last series=()
    for ((round = 0; round < against_rounds; round++)); do
        for name in $( ((round % 2)) && echo this other || echo other this); do
            server_pid=${pid_of[$name]} server_address=${address_of[$name]}
            IFS=$'\t' read -r -a fields < <(kvbench_row "$@")
            last[cpu $name]=${fields[9]} last[rate $name]=${fields[5]}
        done
        for figure in cpu rate; do
            series[$figure other]+=" ${last[$figure other]}"
            series[$figure this]+=" ${last[$figure this]}"
            series[$figure ratio]+=" $(quotient "${last[$figure this]}" "${last[$figure other]}")"
        done
    done
    printf '%-7s %-6s %7d' "$1" "$2" "$3"
    for figure in cpu rate; do
        # shellcheck disable=SC2086 # lists of numbers
        printf ' %11d %11d %6s' "$(median ${series[$figure other]})" "$(median ${series[$figure this]})" \
            "$(median ${series[$figure ratio]})"
    done
    printf '\n'
}
