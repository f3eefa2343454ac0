#!/usr/bin/env bash
# Fills the data directory of a stopped node, and flips one bit in each of four values.
#
#     interop/damage.sh DATA-DIR HOST:PORT API-VERSION
#
# Each prefix gets the keys 00 to 99, whose values are 200 times `v`, but for the damaged key 50:
#
#     raw-sst-   txn-sst-     a small value, which is in an SST file
#     raw-blob-  txn-blob-    a value of 100 kB, which is in a blob file
#
# API version 1ttl has no transactions, and gets only the raw keys.
set -euo pipefail
export LC_ALL=C

readonly data=$1 address=$2 api_version=$3
prefixes=(raw-sst- raw-blob-)
[[ $api_version == 1ttl ]] || prefixes+=(txn-sst- txn-blob-)

# No four bytes repeat, so the mark survives compression.
readonly mark=0123456789ABCDEF

# `repeated LETTER COUNT`
repeated() { head --bytes="$2" /dev/zero | tr '\0' "$1"; }

commands() {
    local prefix number value small
    small=$(repeated v 200)
    for prefix in "${prefixes[@]}"; do
        [[ $prefix == raw-* ]] || echo begin
        for number in {00..99}; do
            case $prefix$number in
                *-sst-50) value=$mark ;;
                *-blob-50) value=$mark$(repeated v 100000) ;;
                *) value=$small ;;
            esac
            echo "put $prefix$number $value"
        done
        [[ $prefix == raw-* ]] || echo commit
    done
    # A read resolves the locks that are left. The write after a full memtable flushes all column families.
    [[ $api_version == 1ttl ]] || printf '%s\n' begin 'count-prefix txn-' rollback
    printf '%s\n' "put filler $(repeated f 1100000)" 'put filler f'
}

# A file counts only once the MANIFEST has it.
is_flushed() {
    local http
    exec {http}<>"/dev/tcp/${address/://}"
    printf 'GET /metrics HTTP/1.0\r\nHost: %s\r\n\r\n' "$address" >&"$http"
    local metrics
    metrics=$(cat <&"$http")
    exec {http}>&-
    [[ $metrics =~ pontoon_engine_files\ [1-9] ]]
}

printf '[storage]\nwrite-buffer-mib = 1\n' >"$data.toml"
exec {ready}< <(exec "$PONTOON" start --config "$data.toml" --data-dir "$data" --listen "$address" \
    --api-version "$api_version")
node=$!
trap 'kill "$node"' EXIT
read -r -t 60 -u "$ready" _
commands | "$PONTOON" shell --addr "$address" --strict >/dev/null
until is_flushed; do
    ((SECONDS < 120)) || { echo "the node has not flushed" >&2 && exit 1; }
done
trap - EXIT
kill "$node"
wait "$node"

flipped=0
for file in "$data"/engine/*.{sst,blob}; do
    while IFS=: read -r offset _; do
        # `0` and `1` differ in one bit.
        printf 1 | dd of="$file" bs=1 seek="$offset" conv=notrunc status=none
        ((++flipped))
    done < <(grep --text --byte-offset --only-matching "$mark" "$file")
done
((flipped >= ${#prefixes[@]})) || { echo "only $flipped values are in files" >&2 && exit 1; }
