#!/usr/bin/env bash
# The page for people in a real browser, Debian's Chromium, as it looks after its first answers. Run by interop/run.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../subjects.sh"

# `open_page [FLAG...]`: the page as its script has made it. The browser's errors go to a file.
open_page() {
    local sandbox=()
    ((EUID != 0)) || sandbox=(--no-sandbox)
    timeout "$patience" chromium --headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
        --disable-component-update --disable-sync "${sandbox[@]}" --user-data-dir="$folder/browser" \
        --enable-logging=stderr --virtual-time-budget=3000 "$@" "http://${address%%,*}/" 2>"$folder/complaints"
}

# `shows TEXT WHERE`
shows() {
    [[ $2 == *"$1"* ]] || { printf 'the page does not show %s\n' "$1" >&2; return 1; }
}

a_cluster_is_shown() {
    local page
    "$PONTOON" bench raw put --addr "$address" --clients 16 --duration 2s >/dev/null
    page=$(open_page --dump-dom)
    for text in "${address%%,*}</small>" 'Versions are kept for' 'Live'; do
        shows "$text" "$page"
    done
    # Errors of the script, and whatever the page's own policy forbids.
    expect complaints "$(grep CONSOLE "$folder/complaints" || true)" ''
}

text_of_users_stays_text() {
    local label='<b id=b>x</b>'
    curl --silent --fail "http://${address%%,*}/pd/api/v1/store/1/label" --json "{\"zone\": \"$label\"}"
    shows 'zone &lt;b id=b&gt;x&lt;/b&gt;' "$(open_page --dump-dom)"
}

start
run a_cluster_is_shown text_of_users_stays_text
