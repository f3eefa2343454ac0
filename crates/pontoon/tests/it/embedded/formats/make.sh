#!/usr/bin/env bash
# A data folder for the test beside it, as the format's first release writes it:
#
#     formats/make.sh PONTOON ARCHIVE.tar.gz
#
# It has table files, writes that are in the raft log alone, old versions, deletions, and the lock of a client that
# died. The node is killed at the end.
set -euo pipefail
pontoon=$(realpath "$1") archive=$(realpath "$2") address=127.0.0.1:28811
folder=$(mktemp -d)
trap 'rm -r "$folder"' EXIT
cd "$folder"

start() {
    "$pontoon" start --config small.toml --data-dir format >log 2>&1 &
    node=$!
    for _ in {1..100}; do
        if grep -q ^ready log; then return; fi
        sleep 0.1
    done
    cat log >&2
    exit 1
}

shell() {
    "$pontoon" shell --addr "$address"
}

# write FROM TO WHAT: raw keys and transactional ones.
write() {
    {
        seq -w "$1" "$2" | sed "s|.*|put raw/& $3-&|"
        echo begin
        seq -w "$1" "$2" | sed "s|.*|put txn/& $3-&|"
        echo commit
    } | shell >/dev/null
}

cat >small.toml <<TOML
listen = "$address"
memory-limit = "200MiB"
[storage]
api-version = "2"
write-buffer-mib = 1
TOML
start
write 001 100 first
write 051 060 second
printf '%s\n' 'delete raw/003' begin 'delete txn/003' commit 'put raw/ttl later ttl 3000000000' | shell >/dev/null
# The engine writes table files when there is much, and much of the same packs well.
long=$(printf 'x%.0s' {1..10000})
printf "put long/%s $long\n" {001..180} | shell >/dev/null
kill "$node"
wait "$node"
start
write 101 120 late
mkfifo commands
"$pontoon" shell --addr "$address" <commands >answers &
client=$!
exec 7>commands
printf 'begin pessimistic\nlock txn/007\n' >&7
until grep -q first-007 answers; do sleep 0.1; done
kill -9 "$client" "$node"
wait || true
tar --sort=name --owner=0 --group=0 --numeric-owner -c format | gzip -9n >"$archive"
