# Linters of what is not Rust. Sourced by `x`.

readonly ruff_version=0.17.8
readonly mypy_version=2.5.0

# Every program in bash; what it sources is read with it, at the place where it is used.
lint_bash() {
    local scripts
    need_debian_packages shellcheck
    mapfile -t scripts < <(git grep -lE '^#!(.*bash|/bin/sh)$')
    shellcheck --external-sources --source-path=SCRIPTDIR "${scripts[@]}"
}

lint_python() {
    local venv="$cache_folder/ruff-$ruff_version"
    need_python_tools "$venv" "ruff==$ruff_version" || return
    "$venv/bin/ruff" check --quiet . || return
    "$venv/bin/ruff" format --check --quiet .
}

lint_python_types() {
    local venv="$cache_folder/mypy-$mypy_version"
    need_python_tools "$venv" "mypy==$mypy_version" pytest==8.3.4 tikv-python==0.1.1 || return
    "$venv/bin/mypy" --strict --no-error-summary --cache-dir "$venv/cache" python interop/deploy interop/page \
        interop/kubernetes || return
    # By itself, because two folders have a conftest.py.
    "$venv/bin/mypy" --strict --no-error-summary --cache-dir "$venv/cache" interop/patroni
}

# The alert rules and their tests, and the queries of the Grafana dashboard as recording rules.
lint_prometheus() {
    local promtool queries status=0
    promtool=$(find_promtool) || return
    command -v jq >/dev/null || need_debian_packages jq
    queries=$(mktemp)
    # Grafana replaces its variables before it sends a query.
    jq '{groups: [{name: "dashboard", rules: [.. | .expr? // empty | gsub("\\$__(rate_interval|interval|range)"; "1m")]
        | to_entries | map({record: "query_\(.key)", expr: .value})}]}' ops/grafana/pontoon.json >"$queries" &&
        "$promtool" check rules --lint-fatal ops/prometheus/alerts.yml "$queries" &&
        "$promtool" test rules ops/prometheus/alerts.test.yml || status=$?
    rm "$queries"
    return "$status"
}

# Prints the path of promtool. Debian's package `prometheus` would start a server when installed, so the package is
# only unpacked.
find_promtool() {
    local folder="$cache_folder/prometheus" new
    command -v promtool && return
    if [[ ! -x $folder/promtool ]]; then
        command -v apt-get >/dev/null || fail "please install promtool, which comes with Prometheus"
        new=$(mktemp -d)
        download_promtool "$new" || { apt-get update >/dev/null 2>&1 && download_promtool "$new"; } ||
            fail "apt-get could not download promtool: please install it"
        dpkg-deb --extract "$new"/*.deb "$new/root" || return
        install -D "$new/root/usr/bin/promtool" "$folder/promtool" || return
        rm -r "$new"
    fi
    printf '%s\n' "$folder/promtool"
}

# Since Debian 13 promtool has a package of its own.
download_promtool() {
    (cd "$1" && { apt-get download promtool || apt-get download prometheus; }) >/dev/null 2>&1
}
