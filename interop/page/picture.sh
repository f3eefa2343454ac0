#!/usr/bin/env bash
# Retakes the README's picture of the web page, from three nodes after some minutes of changing load.
#
#     PONTOON=PROGRAM [MINUTES=15] [CLIENTS=8] interop/page/picture.sh
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
source "$here/../subjects.sh"

readonly keys=12000 minutes=${MINUTES:-15} clients=${CLIENTS:-8}

PONTOON_NODES=3 start
address=${address%%,*}
"$PONTOON" bench raw load --addr "$address" --keys "$keys" >/dev/null
for ((key = 1000; key < keys; key += 1000)); do
    border=$(printf 'kvbench:%012d' "$key")
    region=$(curl --silent --fail "http://$address/pd/api/v1/region/key/$border" | jq .id)
    "$PONTOON" ctl --addr "$address" split "$region" "$border" >/dev/null 2>&1
done
for ((minute = 1; minute <= minutes; minute++)); do
    "$PONTOON" bench raw mixed --addr "$address" --duration 60s --distribution zipf --read-fraction 0.8 \
        --keys $((keys - minute % 4 * keys / 6)) --clients $((1 + minute % 3 * clients / 2)) >/dev/null
done
python3 "$here/browser.py" "http://$address/#span=10min" --height 1324 --screenshot "$here/../../docs/images/page.png" >/dev/null
