#!/usr/bin/env bash
# Backups to a server that speaks as S3 does, and a master key in its KMS: moto from PyPI, found by its path, on this
# machine. One subject is one function. Run by interop/run, which counts the lines `ok` and `FAILED`.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../subjects.sh"

buckets=
trap 'kill $buckets 2>/dev/null || true; stop' EXIT

# A server of buckets, with one of them. `start_buckets [SETTING=VALUE]`
start_buckets() {
    local line=
    env PYTHONUNBUFFERED=1 "$@" moto_server -H 127.0.0.1 -p 0 >"$folder/buckets" 2>&1 &
    buckets="$buckets $!"
    until_holds grep Running "$folder/buckets"
    line=$(grep -o 'http://[0-9.:]*' "$folder/buckets")
    export AWS_ENDPOINT_URL=$line AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret
    curl --silent --fail --request PUT "$line/backups" >/dev/null
}

there_and_back() {
    local at
    "$PONTOON" shell --addr "$address" -e 'put a 1' -e 'put "b c" two' >/dev/null
    "$PONTOON" ctl --addr "$address" backup --to 's3://backups/some folder/one'
    at=$("$PONTOON" shell --addr "$address" -e 'scan ""')
    "$PONTOON" shell --addr "$address" -e 'delete-range "" z' >/dev/null
    "$PONTOON" ctl --addr "$address" restore --from 's3://backups/some folder/one'
    expect 'the rows' "$("$PONTOON" shell --addr "$address" -e 'scan ""')" "$at"
}

# Only what changed, and then both.
changes() {
    local at
    "$PONTOON" ctl --addr "$address" backup --to s3://backups/whole
    "$PONTOON" shell --addr "$address" -e 'put a 3' -e 'delete "b c"' >/dev/null
    "$PONTOON" ctl --addr "$address" backup --since s3://backups/whole --to s3://backups/changes
    at=$("$PONTOON" shell --addr "$address" -e 'scan ""')
    "$PONTOON" shell --addr "$address" -e 'delete-range "" z' >/dev/null
    "$PONTOON" ctl --addr "$address" restore --from s3://backups/changes
    expect 'the rows' "$("$PONTOON" shell --addr "$address" -e 'scan ""')" "$at"
}

refusals() {
    refused_with 'holds a backup already' "$PONTOON" ctl --addr "$address" backup --to 's3://backups/some folder/one'
    refused_with 'NoSuchBucket' "$PONTOON" ctl --addr "$address" backup --to s3://nowhere/one
    refused_with 'is no whole backup' "$PONTOON" ctl --addr "$address" restore --from s3://backups/two
    refused_with 'AWS_SECRET_ACCESS_KEY is not set' env --unset=AWS_SECRET_ACCESS_KEY \
        "$PONTOON" ctl --addr "$address" backup --to s3://backups/two
    # This one looks at keys, but for the call that makes the bucket.
    start_buckets INITIAL_NO_AUTH_ACTION_COUNT=1
    trap 'kill "${buckets##* }"' EXIT
    refused_with 'InvalidAccessKeyId' "$PONTOON" ctl --addr "$address" backup --to s3://backups/two
}

# `schedule_for_an_hour PLACE`: sets a schedule with temporary credentials, and prints all that the command says.
schedule_for_an_hour() {
    AWS_SESSION_TOKEN=for-an-hour "$PONTOON" ctl --addr "$address" backup schedule --to "s3://backups/$1" 2>&1
}

# The first node has no credentials of its own, and the second has.
temporary_credentials() {
    [[ $(schedule_for_an_hour stored) == *'temporary credentials are stored'*'all backups stop when those expire'* ]]
    [[ $("$PONTOON" ctl --addr "$address" backup schedule 2>&1) == *'all backups stop when those expire'* ]]
    "$PONTOON" ctl --addr "$address" backup schedule --stop
    folder=$(mktemp -d) server=''
    trap stop EXIT
    start
    [[ $(schedule_for_an_hour own) == *'are not stored: each node uses its own'* ]]
    expect 'files with the token' "$(grep --recursive --files-with-matches for-an-hour "$folder/data" || true)" ''
    "$PONTOON" ctl backup verify s3://backups/own | grep --quiet 'restorable'
}

# `kms CALL JSON`: moto finds its service in the signature's scope, and checks no signature.
kms() {
    curl --silent --fail "$AWS_ENDPOINT_URL/" --data "$2" --header "x-amz-target: TrentService.$1" \
        --header 'content-type: application/x-amz-json-1.1' \
        --header 'authorization: AWS4-HMAC-SHA256 Credential=id/20260101/eu-west-1/kms/aws4_request'
}

new_key() {
    kms CreateKey '{}' | python3 -c 'import json, sys; print(json.load(sys.stdin)["KeyMetadata"]["KeyId"])'
}

# `name_keys MASTER-KEY [PREVIOUS-MASTER-KEY]`
name_keys() {
    local place="type = 'kms', region = 'eu-west-1', endpoint = '$AWS_ENDPOINT_URL'"
    local lines=('[security.encryption]' "data-encryption-method = 'aes256-ctr'" "master-key = { $place, key-id = '$1' }")
    if (($# > 1)); then
        lines+=("previous-master-key = { $place, key-id = '$2' }")
    fi
    printf '%s\n' "${lines[@]}" >"$folder/keys.toml"
}

# `under MASTER-KEY [PREVIOUS-MASTER-KEY]`: starts the node anew, which must have its row.
under() {
    kill "$server"
    wait "$server" || true
    rm "$folder/ready"
    name_keys "$@"
    start
    expect 'the row' "$("$PONTOON" shell --addr "$address" -e 'get a')" '"hidden"'
}

master_keys() {
    local first second
    folder=$(mktemp -d)
    server='' flags=(--config "$folder/keys.toml")
    trap stop EXIT
    first=$(new_key) second=$(new_key)
    kms CreateAlias "{\"AliasName\": \"alias/node\", \"TargetKeyId\": \"$first\"}" >/dev/null
    name_keys alias/node
    start
    "$PONTOON" shell --addr "$address" -e 'put a hidden' >/dev/null
    expect 'files with the value' "$(grep --recursive --files-with-matches hidden "$folder/data" || true)" ''
    under "$second" "$first"
    under alias/node
    kms UpdateAlias "{\"AliasName\": \"alias/node\", \"TargetKeyId\": \"$second\"}" >/dev/null
    kill -HUP "$server"
    until_holds grep 'read again' "$folder/log"
    grep --quiet "wraps the new master key.*$second" "$folder/log"
    under "$second"
    name_keys "$first"
    refused_with 'cannot be used' "$PONTOON" start --listen 127.0.0.1:0 "${flags[@]}" --data-dir "$folder/data"
}

start
start_buckets
run there_and_back changes temporary_credentials refusals master_keys
