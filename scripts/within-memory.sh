#!/bin/sh
# Runs a test, and fails if it, or a server that it has waited for, took too much memory.
#
#     scripts/within-memory.sh MIB PROGRAM ARGS...
limit=$1
shift
peak=$(mktemp)
env time --quiet --format=%M --output="$peak" "$@"
status=$?
read -r kib <"$peak"
rm -f "$peak"
if [ "$((kib / 1024))" -gt "$limit" ]; then
    echo "FAILED by its memory: $((kib / 1024)) MiB, and the limit is $limit MiB" >&2
    exit 1
fi
exit "$status"
