# The cost of the web page and of a scrape with many regions. Sourced by scripts/bench.sh.

readonly page_regions=${REGIONS:-10000}
readonly page_requests=200

page() {
    local plain heat grid curves seen times=() i
    need_debian_packages chromium curl jq python3
    # A node reads its curves at the start.
    serve "$work/page"
    stop_server TERM
    python3 interop/page/day.py "$work/page"
    serve "$work/page"
    "$PONTOON" bench regions "$page_regions" --addr "$server_address" >/dev/null || fail "no regions"
    "$PONTOON" bench raw mixed --addr "$server_address" --duration 2s >/dev/null || fail "the load failed"
    wait_for_heat
    printf '%-58s %12s %12s\n' "$(page_data | jq .region_count) regions on one node" target here
    plain=$(request_cpu_ms /page/cluster)
    heat=$(request_cpu_ms '/page/cluster?heat')
    grid=$(request_cpu_ms /page/regions)
    curves=$(request_cpu_ms '/history/curves?span=hour')
    measured "server CPU time of a refresh" "$plain ms"
    measured "server CPU time of a refresh with the heat map" "$heat ms"
    measured "server CPU time of the list of all regions" "$grid ms"
    measured "server CPU time of an hour of curves" "$curves ms"
    # In 20 s an open page refreshes four times, once with the map and the regions, and twice with the curves.
    figure "an open page, of one core" at-most 1 " %" \
        "$(calculate "100 * (3 * $plain + $heat + $grid + 2 * $curves) / 20000" 3)"
    measured "server CPU time of a scrape" "$(request_cpu_ms /metrics) ms"
    measured "size of a scrape" "$(($(curl --silent --fail "http://$server_address/metrics" | wc -c) / 1000)) KB"
    for i in {1..5}; do
        seen=$(python3 interop/page/browser.py "http://$server_address/#span=day") || fail "the page was not drawn"
        has_drawn_all <<<"$seen" || fail "regions or curves are missing: $(jq --compact-output '[.grid, .charts]' <<<"$seen")"
        times+=("$(jq .drawn_ms <<<"$seen")")
    done
    figure "Chromium draws the regions and a day of curves, median of $i" at-most 1000 " ms" "$(median "${times[@]}")"
    stop_server TERM
}

has_drawn_all() {
    jq --exit-status --argjson regions "$page_regions" 'def number: gsub(","; "") | capture("(?<n>[0-9]+) (points|regions)").n | tonumber;
        (.grid | number > $regions) and (.charts | all(number >= 1400))' >/dev/null
}

page_data() { curl --silent --fail "http://$server_address/page/cluster?heat"; }

# Regions report their traffic once a minute.
wait_for_heat() {
    local deadline=$((SECONDS + 150))
    until page_data | jq --exit-status '.heat.rounds | length > 0' >/dev/null; do
        ((SECONDS < deadline)) || fail "the heat map stays empty"
        sleep 1
    done
}

# `request_cpu_ms PATH`: the server's processor time for one request, its background work included.
request_cpu_ms() {
    local before urls=() i
    for ((i = 0; i < page_requests; i++)); do
        urls+=("http://$server_address$1")
    done
    before=$(server_ticks)
    curl --silent --fail --fail-early "${urls[@]}" >/dev/null || fail "no answer at $1"
    calculate "$(($(server_ticks) - before)) * 10 / $page_requests"
}
