# The checks of `./x check`: each `lint_NAME` is one. Sourced by `x`.

readonly ruff_version=0.17.8
readonly mypy_version=2.5.0

lint_rustfmt() {
    local folder status=0
    for folder in . interop/rust; do
        cargo fmt --all --check --manifest-path "$folder/Cargo.toml" || status=1
    done
    # Without --all, which would follow their paths into the workspace once more.
    for folder in bench/raft fuzz; do
        cargo fmt --check --manifest-path "$folder/Cargo.toml" || status=1
    done
    return "$status"
}

# The house limits and the simulator's patches. This crate needs no other, so it is built at once.
lint_tidy() {
    cargo_test_only test --quiet --package pontoon-tidy --test it
}

# A library whose features differ between the program and the tests is compiled twice, and so are all above it.
lint_features() {
    local twice
    twice=$(comm -23 <(features_of normal,build) <(features_of normal,build,dev))
    [[ -z $twice ]] || fail "the tests ask for more features of these; give them to the program too: $twice"
}

features_of() {
    cargo tree --quiet --workspace --edges "$1" --prefix none --format '{p} [{f}]' | sed 's/ (\*)$//' | sort -u
}

lint_clippy() {
    cargo_release clippy --workspace --all-targets --keep-going --quiet -- -D warnings
}

lint_doc() {
    RUSTDOCFLAGS="-D warnings" cargo_release doc --workspace --no-deps --keep-going --quiet
}

# Every program in bash; what it sources is read with it, at the place where it is used.
lint_shellcheck() {
    local scripts
    need_debian_packages shellcheck
    mapfile -t scripts < <(git grep -lE '^#!(.*bash|/bin/sh)$')
    shellcheck --external-sources --source-path=SCRIPTDIR "${scripts[@]}"
}

lint_ruff() {
    local venv="$cache_folder/ruff-$ruff_version"
    need_python_tools "$venv" "ruff==$ruff_version" || return
    "$venv/bin/ruff" check --quiet . || return
    "$venv/bin/ruff" format --check --quiet .
}

lint_mypy() {
    local venv="$cache_folder/mypy-$mypy_version"
    local mypy=("$venv/bin/mypy" --strict --no-error-summary --cache-dir "$venv/cache")
    need_python_tools "$venv" "mypy==$mypy_version" httpx==0.29.0 pytest==8.3.4 tikv-python==0.1.1 || return
    "${mypy[@]}" python interop/deploy interop/page interop/kubernetes scripts || return
    # By themselves, because each has a conftest.py.
    "${mypy[@]}" interop/patroni || return
    "${mypy[@]}" interop/apps examples/job-queue python/pontoon || return
    "${mypy[@]}" bench/run bench/benchmark
}

lint_typescript() {
    need_node
    env -C clients/typescript npm ci --prefer-offline --no-audit --no-fund --loglevel=error >/dev/null || return
    env -C clients/typescript npm run --silent lint
}

# The alert rules and their tests, and the queries of the Grafana dashboard as recording rules.
lint_promtool() {
    local promtool queries status=0
    # Since Debian 13 promtool has a package of its own.
    promtool=$(find_server_program usr/bin/promtool promtool prometheus) || return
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
