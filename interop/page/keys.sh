#!/usr/bin/env bash
# The key browser, on a node of its own with keyspaces and users. The cases are in keys.py. Run by suite.sh.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")
source "$here/../subjects.sh"

browse() { python3 -B "$here/keys.py" "$address" "${SCREENSHOTS:-$folder}" "$1"; }
ctl() { "$PONTOON" ctl --addr "$address" "$@" >/dev/null; }

keys_are_paged_by_prefix_and_keyspace() {
    curl --silent --fail "http://$address/pd/api/v2/keyspaces" --json '{"name": "other"}' >/dev/null
    browse paging
}

versions_have_their_times_and_json_its_numbers() { browse versions; }
any_key_opens_and_stays_text() { browse odd_keys; }
large_values_are_cut_and_can_be_downloaded() { browse large_values; }

a_user_browses_only_the_permitted_prefix() {
    ctl users add root --role root <<<secret
    ctl roles add shop
    ctl roles grant shop read --keyspace DEFAULT --prefix shop/
    ctl users add clerk --role shop <<<secret
    ctl auth enable
    browse permissions
}

flags=(--api-version 2)
start
run keys_are_paged_by_prefix_and_keyspace versions_have_their_times_and_json_its_numbers any_key_opens_and_stays_text \
    large_values_are_cut_and_can_be_downloaded a_user_browses_only_the_permitted_prefix
