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
    curl --silent --fail "http://${address%%,*}/pd/api/v1/store/1/label" --json "{\"zone\": \"$label\"}" >/dev/null
    shows 'zone &lt;b id=b&gt;x&lt;/b&gt;' "$(open_page --dump-dom)"
}

has_heat() {
    curl --silent --fail "http://${address%%,*}/page/cluster?heat" |
        jq --exit-status '[.heat.rounds[].bands[][1]] | add > 0'
}

# `holds FILTER JSON`
holds() {
    jq --exit-status "$1" <<<"$2" >/dev/null || { printf 'not true: %s, of %s\n' "$1" "$2" >&2; return 1; }
}

# With SCREENSHOTS=FOLDER the pictures are kept.
the_heat_map_is_drawn_in_light_and_dark() {
    local scheme seen
    "$PONTOON" bench regions 16 --addr "$address" >/dev/null
    "$PONTOON" bench raw mixed --addr "$address" --clients 16 --duration 2s >/dev/null
    # Regions report their traffic once a minute, which is also the limit of one wait.
    until_holds has_heat 2>/dev/null || until_holds has_heat
    for scheme in light dark; do
        seen=$(python3 "$(dirname "${BASH_SOURCE[0]}")/browser.py" "http://${address%%,*}/" "$scheme" \
            "${SCREENSHOTS:-$folder}/$scheme.png")
        # Idle cells have the first colour of the scheme's ramp, and the busiest cell has the last colour.
        holds '.map_is_shown and ([.ramp[0], .ramp[-1]] - .map_colours == [])' "$seen"
        holds '.text | test("The busiest cell: .* keys written")' "$seen"
        if [[ $scheme == dark ]]; then
            holds '.ground_brightness < 0.2 and .ink_brightness > 0.8' "$seen"
        else
            holds '.ground_brightness > 0.8 and .ink_brightness < 0.2' "$seen"
        fi
    done
}

start
run a_cluster_is_shown text_of_users_stays_text the_heat_map_is_drawn_in_light_and_dark
