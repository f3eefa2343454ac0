# shellcheck shell=bash
# `./x hunt`: all checks whose verdict depends on new seeds or on timing. Sourced by ./x.

hunt() {
    local minutes=10 seed=$((SRANDOM >> 1))
    while (($#)); do
        case $1 in
            --minutes) minutes=${2:-} ;;
            --seed) seed=${2:-} ;;
            *) fail "./x hunt takes --minutes M and --seed S, not '$1'" ;;
        esac
        [[ ${2:-} =~ ^[1-9][0-9]{0,9}$ ]] || fail "$1 takes a whole number above 0, not '${2:-}'"
        shift 2
    done
    need_test_tools
    unset PONTOON
    nextest --no-run
    say "hunting for about $minutes minutes from seed $seed"
    begin_steps
    hunt_in_simulations "$(part_of "$minutes" 20)" "$seed" --jobs "$(nproc)"
    hunt_in_simulations "$(part_of "$minutes" 5)" "$seed" --jobs "$(nproc)" --serializable
    hunt_in_simulations "$(part_of "$minutes" 5)" "$seed" --jobs "$(nproc)" --backups
    hunt_in_simulations "$(part_of "$minutes" 5)" "$seed" --jobs "$(nproc)" --changes
    hunt_in_simulations "$(part_of "$minutes" 2)" "$seed" raft
    seeded_step soak "$seed" ./x soak --seed "$seed" --minutes "$(part_of "$minutes" 20)"
    seeded_step "kill loop" "$seed" ./x kill-loop 4 "$seed"
    # The requests of one seed take about a minute.
    seeded_step requests "$seed" env SEED="$seed" SEEDS="$(((minutes + 9) / 10))" ./x requests
    step latency "./x test -j 1 _in_time -- --ignored" nextest_step latency --ignored -j 1 _in_time
    step "latency of client-go" "./x interop go-latency" with_test_program interop/run go-latency
    end_steps
    say "found nothing"
}

# `part_of MINUTES PERCENT`
part_of() { printf '%d.%02d\n' $(($1 * $2 / 100)) $(($1 * $2 % 100)); }

# `seeded_step NAME SEED COMMAND...`: a step that its own command repeats.
seeded_step() {
    step "$1" "${*:3}" note_with_seed "$@"
}

note_with_seed() {
    "${@:3}" || { note_failure "$1" - "$2" "${*:3}" && return 1; }
}

# `hunt_in_simulations MINUTES SEED ARGS...`
hunt_in_simulations() {
    local arguments=("${@:3}" --seeds "$2..$2" --minutes "$1")
    step "sim ${*:3}" "./x sim ${arguments[*]}" note_broken_seeds "${arguments[@]}"
}

# All seeds run in one process, so its peak of memory shows what a run fails to free.
note_broken_seeds() {
    local output status=0 again
    output=$(mktemp)
    scripts/within-memory.sh $((512 * $(nproc))) "$test_programs/pontoon-sim" "$@" | tee "$output" || status=$?
    while read -r again; do
        [[ $again =~ --seed\ ([0-9]+) ]] && note_failure sim - "${BASH_REMATCH[1]}" "$again"
    done < <(sed -n 's/^ *again[^:]*: //p' "$output")
    rm "$output"
    return "$status"
}
