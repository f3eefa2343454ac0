# shellcheck shell=bash
# Steps that go on after a failure, and the list of all failures at the end. Sourced.
#
# The list is the file $FAILURES, which the outermost command owns and the commands within it add to. A row has a
# step, a test, a seed and the command that repeats it, parted by tabs; `-` stands for no test or no seed.

begin_steps() {
    owns_failures=
    if [[ -z ${FAILURES:-} ]]; then
        FAILURES=$(mktemp)
        owns_failures=yes
        export FAILURES
    fi
    failures_before=$(count_failures)
}

count_failures() { wc -l <"$FAILURES"; }

# `note_failure STEP TEST SEED AGAIN`
note_failure() {
    [[ -z ${FAILURES:-} ]] || printf '%s\t%s\t%s\t%s\n' "$@" >>"$FAILURES"
}

# `step NAME AGAIN COMMAND...`: a command that fails and notes no failure of its own is listed with AGAIN.
step() {
    local name=$1 again=$2 began=$SECONDS before status
    shift 2
    before=$(count_failures)
    say "$name"
    # Not behind `||`, where bash would go on after an error within the command.
    set +e
    (
        set -e
        "$@"
    )
    status=$?
    set -e
    if ((status == 0)); then
        say "$name took $((SECONDS - began)) s"
        return
    fi
    say "$name: failed after $((SECONDS - began)) s (see above)"
    (($(count_failures) > before)) || note_failure "$name" - - "$again"
}

# Fails if a step has failed since `begin_steps`.
end_steps() {
    local failures=$(($(count_failures) - failures_before))
    if [[ -n $owns_failures ]]; then
        awk -F '\t' '{ print "FAILED " $1 ($2 == "-" ? "" : ": " $2) ($3 == "-" ? "" : ", seed " $3)
            print "    again: " $4 }' "$FAILURES"
        rm "$FAILURES"
    fi
    ((failures == 0))
}
