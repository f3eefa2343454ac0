# Shared by the measurements of TLS, backups and the web page. Sourced, after bench/servers.sh.

# `serve FOLDER [FLAGS...]`: starts a node on a free port, and returns when the node serves.
serve() {
    launch_pontoon "$1" "$(free_port)" "${@:2}"
    await_ready "$1"
}

# `measured WHAT VALUE`: a line of the table that has no target.
measured() { printf '%-58s %12s %12s\n' "$1" "" "$2"; }
