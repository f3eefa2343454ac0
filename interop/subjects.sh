# Shared by the shell suites: a server of their own (with PONTOON_NODES a cluster; with PONTOON_TLS,
# a folder of certificates, a server that speaks TLS) and subjects, one function each, whose results
# interop/run counts. Sourced.

: "${PONTOON:?names no binary: run this through ./x interop}"
folder=$(mktemp -d)
server=
# The certificates of a server that speaks TLS, and of its clients.
security=()
if [[ -n ${PONTOON_TLS:-} ]]; then
    security=(--ca "$PONTOON_TLS/ca.pem" --cert "$PONTOON_TLS/node.pem" --key "$PONTOON_TLS/node.key")
fi
# Further flags of the server.
flags=()
# Where it listens; of a cluster all nodes, with commas between.
address=

# The time limit for every wait of a client, long enough for a busy machine.
readonly patience=60

stop() {
    if [[ -n $server ]]; then
        kill "$server" 2>/dev/null || true
        wait "$server" 2>/dev/null || true
    fi
    rm -rf "$folder"
}
trap stop EXIT

# Returns when the server has said that it serves. Within logins/cluster.sh, that cluster is the server.
start() {
    if [[ -n ${PONTOON_LOGINS:-} ]]; then
        address=$PONTOON_LOGINS
        touch "$folder/log"
        return
    fi
    local arguments=(start --listen 127.0.0.1:0 "${security[@]}") line=
    if [[ -n ${PONTOON_NODES:-} ]]; then
        arguments=(dev --listen 127.0.0.1:0 --nodes "$PONTOON_NODES")
    fi
    mkfifo "$folder/ready"
    "$PONTOON" "${arguments[@]}" "${flags[@]}" --data-dir "$folder/data" >"$folder/ready" 2>"$folder/log" &
    server=$!
    read -r -t "$patience" line <"$folder/ready" || true
    if [[ $line != ready\ * ]]; then
        cat "$folder/log"
        printf 'FAILED start: no ready line\n'
        exit 1
    fi
    line=${line#*listen=}
    address=${line%% *}
}

# Kills the server, and starts it again where it was. A node of `pontoon dev` cannot be killed alone.
restart() {
    kill -KILL "$server"
    wait "$server" 2>/dev/null || true
    "$PONTOON" start --listen "$address" "${security[@]}" --data-dir "$folder/data" >/dev/null 2>>"$folder/log" &
    server=$!
}

# `expect WHAT GOT WANTED`
expect() {
    if [[ $2 != "$3" ]]; then
        printf '%s: got\n%s\nwanted\n%s\n' "$1" "$2" "$3" >&2
        return 1
    fi
}

# `refused TEXT COMMAND...`: the command fails and says so.
refused() {
    local text=$1 said
    shift
    if said=$("$@" 2>&1); then
        printf 'not refused: %s\n' "$*" >&2
        return 1
    fi
    [[ $said == *"$text"* ]] || { printf '%s: said %s\n' "$*" "$said" >&2; return 1; }
}

# `refused_with WORDS COMMAND...`: one line with these words.
refused_with() {
    local words=$1 said
    shift
    if said=$("$@" 2>&1 >/dev/null); then
        printf 'not refused: %s\n' "$*" >&2
        return 1
    fi
    expect "lines of $said" "$(wc -l <<<"$said")" 1
    grep --quiet --fixed-strings "$words" <<<"$said" || expect 'the words' "$said" "$words"
}

# `until_holds COMMAND...`: waits until the command succeeds.
until_holds() {
    local end=$((SECONDS + patience))
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < end)) || { printf 'did not come: %s\n' "$*" >&2; return 1; }
        sleep 0.1
    done
}

# Runs each in a shell of its own, in the background: there a failed command ends it.
run() {
    local subject
    for subject in "$@"; do
        (
            set -E
            trap - EXIT
            trap 'printf "%s: failed at line %s\n" "$subject" "$LINENO" >&2' ERR
            "$subject"
        ) &
        if wait $!; then
            printf 'ok %s\n' "$subject"
        else
            printf 'FAILED %s\n' "$subject"
            tail -n 5 "$folder/log"
        fi
    done
}
