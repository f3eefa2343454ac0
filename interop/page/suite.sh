#!/usr/bin/env bash
# The page for people in a real browser, Debian's Chromium, as it looks after its first answers. Run by interop/run.
# With SCREENSHOTS=FOLDER the pictures are kept.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
source "$here/../subjects.sh"

others=()
stop_all() {
    kill -KILL "${others[@]}" 2>/dev/null || true
    stop
}
trap stop_all EXIT

# `look NAME VIEW [FLAG...]`: what browser.py sees. Fails at an error of the script.
look() {
    python3 "$here/browser.py" "http://$address/#$2" --screenshot "${SCREENSHOTS:-$folder}/$1.png" "${@:3}"
}

# `holds FILTER JSON`
holds() {
    jq --exit-status "$1" <<<"$2" >/dev/null || { printf 'not true: %s, of %s\n' "$1" "$2" >&2; return 1; }
}

# `shows JSON TEXT...`: line ends and tabs of the page count as one blank.
shows() {
    local text page
    page=$(jq --raw-output '.text | gsub("\\s+"; " ")' <<<"$1")
    for text in "${@:2}"; do
        [[ $page == *"$text"* ]] || { printf 'the page does not show %s: %s\n' "$text" "$page" >&2; return 1; }
    done
}

# `page_has PATH FILTER`
page_has() { curl --silent --fail "http://$address$1" | jq --exit-status "$2"; }

# `region_of KEY`
region_of() { page_has "/pd/api/v1/region/key/$1" .id; }

# Two transactions write one key from the same snapshot.
cause_a_conflict() {
    local api="http://$address/api/v1" late
    late=$(curl --silent --fail "$api/read" --json '{}' | jq '{snapshot, commit_id, writes: [{key: "a", value: "2"}]}')
    curl --silent --fail --request PUT --data 1 "$api/kv/a"
    holds '.error.code == "conflict"' "$(curl --silent "$api/commit" --json "$late")"
}

a_cluster_is_shown() {
    local seen
    cause_a_conflict
    "$PONTOON" bench raw put --addr "$address" --clients 4 --duration 2s >/dev/null
    until_holds page_has '/history/curves?span=hour' '.curves | [.writes_per_s, .conflicts_per_s] | all(max > 0)'
    seen=$(look overview '')
    shows "$seen" "Store 1 $address" 'Versions are kept for' 'Live' 'The node started' 'Unavailable 0'
    holds '.charts | any(test("^Writes: .* at most (?!0/s)")) and any(test("^Write latency.*: [1-9]"))' "$seen"
    holds '.charts | any(test("^Conflicts: .* at most (?!0/s)"))' "$seen"
}

text_of_users_stays_text() {
    local markup='<img/src=x>' seen
    curl --silent --fail "http://$address/pd/api/v1/store/1/label" --json "{\"zone\": \"$markup\"}" >/dev/null
    "$PONTOON" ctl --addr "$address" split --txn "$(region_of k)" "${markup}Zoë" >/dev/null
    shows "$(look label '')" "zone $markup"
    markup+=Zoë
    # The raw key sorts before the encoded border, and the encoded key behind.
    seen=$(look key '' --find "$markup!")
    shows "$seen" "Key $markup!" "a raw key $(region_of 0) up to $markup" \
        "a transactional key $(region_of k) from $markup on"
    shows "$(look border "region=$(region_of k)")" "From $markup"
}

a_store_and_a_region_can_be_opened() {
    shows "$(look store '' --click '#store-rows a')" 'Cluster / Store 1' 'Block cache' 'flame graph'
    shows "$(look region '' --click '#grid')" 'Cluster / Region system' 'Store 1 Serving' 'Leader'
    shows "$(look no-region 'region=987654')" 'no such region'
}

the_heat_map_is_drawn_in_light_and_dark() {
    local scheme seen heat=(page_has '/page/cluster?heat' '[.heat.rounds[].bands[][1]] | add > 0')
    "$PONTOON" bench regions 16 --addr "$address" >/dev/null
    "$PONTOON" bench raw mixed --addr "$address" --clients 4 --duration 2s >/dev/null
    # Regions report their traffic once a minute, which is also the limit of one wait.
    until_holds "${heat[@]}" 2>/dev/null || until_holds "${heat[@]}"
    for scheme in light dark; do
        seen=$(look "$scheme" '' --scheme "$scheme")
        # Idle cells have the first colour of the scheme's ramp, and the busiest cell has the last colour.
        holds '[.ramp[0], .ramp[-1]] - .map_colours == []' "$seen"
        holds '.text | test("first key[^$]*The busiest cell: .* keys written.*\\s+[0-9.]+/s\\s*[0-9.,k]+/s")' "$seen"
        if [[ $scheme == dark ]]; then
            holds '.ground_brightness < 0.2 and .ink_brightness > 0.8' "$seen"
        else
            holds '.ground_brightness > 0.8 and .ink_brightness < 0.2' "$seen"
        fi
    done
}

a_narrow_window_needs_no_scrolling_sideways() {
    local view
    for view in '' store=1 region=system key=k; do
        holds '.overflows | not' "$(look "narrow-${view%=*}" "$view" --width 390)"
    done
}

a_day_of_curves_survives_a_kill() {
    local seen
    seen=$(look day 'span=day')
    holds '.charts[0] | test("^Reads: 1,4[34][0-9] points")' "$seen"
    shows "$seen" 'The node was killed or crashed'
}

driver_has_noticed() {
    local driver
    driver=$(page_has /page/regions '.[0][2]')
    page_has "/history/events?store=$driver" '.events | any(.text | test("is missing"))'
}

a_dead_node_is_shown_with_its_regions() {
    local seen
    until_holds driver_has_noticed
    seen=$(look dead '')
    shows "$seen" '1 of 3 stores is missing' 'Unavailable 0' 'In trouble: system' 'No curves of store' 'is missing: '
    holds '.grid_tones == ["warn"] and (.text | test("Under-replicated\\s+[1-9]"))' "$seen"
    shows "$(look dead-region region=system)" 'No answer' 'Leader'
}

a_survivor_shows_its_curves_and_replicas() {
    local seen
    until_holds page_has /cluster/health '.has_placement_driver | not'
    seen=$(look survivor '')
    shows "$seen" 'no majority: 1 of 3 members answer' 'The node started'
    holds '.charts | any(test("^Memory: [1-9]"))' "$seen"
    shows "$(look survivor-key '' --find k)" "a raw key $region_of_k"
    shows "$(look survivor-region region=system)" 'Store 1 Serving' 'No answer'
}

"$here/keys.sh"

start
run a_cluster_is_shown text_of_users_stays_text a_store_and_a_region_can_be_opened \
    the_heat_map_is_drawn_in_light_and_dark a_narrow_window_needs_no_scrolling_sideways

python3 "$here/day.py" "$folder/data"
restart
until_holds page_has /ready .
run a_day_of_curves_survives_a_kill

for node in 2 3; do
    "$PONTOON" start --listen 127.0.0.1:0 --join "$address" --data-dir "$folder/data$node" >/dev/null 2>&1 &
    others+=($!)
    disown
done
until_holds page_has /page/regions 'all(.[1] == 0 and (.[5] | length == 3))'
region_of_k=$(region_of k)
kill -KILL "${others[0]}"
until_holds page_has /cluster/health '.status == "degraded"'
run a_dead_node_is_shown_with_its_regions
kill -KILL "${others[1]}"
run a_survivor_shows_its_curves_and_replicas
