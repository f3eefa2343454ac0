# Shared by the measurements of TLS, backups and the web page. Sourced, after bench/servers.sh.

# `serve FOLDER [FLAGS...]`: starts a node on a free port, and returns when the node serves.
serve() {
    launch_pontoon "$1" "$(free_port)" "${@:2}"
    wait_for_ready "$1"
}

# `wait_for_ready FOLDER`
wait_for_ready() {
    until grep -qs '^ready' "$1.ready"; do
        kill -0 "$server_pid" 2>/dev/null || fail "the node did not start: $(tail -n 1 "$1.log")"
        sleep 0.05
    done
}

# `measured WHAT VALUE`: a line of the table that has no target.
measured() { printf '%-58s %12s %12s\n' "$1" "" "$2"; }

# `calculate EXPRESSION [DECIMALS]`, by default to two decimals.
calculate() { awk "BEGIN { printf \"%.${2:-2}f\", $1 }"; }
