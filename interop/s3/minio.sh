#!/usr/bin/env bash
# Backups of three nodes to a MinIO that goes away meanwhile. One subject is one function. Run by interop/run, which
# counts the lines `ok` and `FAILED`.
set -euo pipefail
export PONTOON_NODES=3
source "$(dirname "${BASH_SOURCE[0]}")/../subjects.sh"

export AWS_ACCESS_KEY_ID=pontoon AWS_SECRET_ACCESS_KEY=pontoon-secret
readonly port=$((20000 + RANDOM % 10000))
export AWS_ENDPOINT_URL=http://127.0.0.1:$port
readonly rows=60000

trap 'end_minio || true; stop' EXIT

# Subjects run in shells of their own, so the process id is kept in a file.
start_minio() {
    MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_BROWSER=off MINIO_UPDATE=off \
        minio server --quiet --certs-dir "$folder/certs" --address "127.0.0.1:$port" "$folder/minio" \
        >>"$folder/minio.log" 2>&1 &
    printf '%s\n' "$!" >"$folder/minio.pid"
    until_holds curl --silent --fail "$AWS_ENDPOINT_URL/minio/health/cluster"
}

end_minio() { kill -KILL "$(<"$folder/minio.pid")"; }

# `s3 METHOD PATH [CURL ARGS...]`
s3() {
    curl --silent --fail --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
        --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' --request "$1" "${@:3}" "$AWS_ENDPOINT_URL/$2"
}

ctl() { "$PONTOON" ctl --addr "$address" "$@"; }
shell() { "$PONTOON" shell --addr "$address" "$@"; }
has_files() { s3 GET "backups?list-type=2&prefix=$1" | grep --quiet '[.]rows<'; }
has_rows() { [[ $(shell -e 'scan "" "" 1') == \"* ]]; }
all_rows() { shell -e "scan \"\" \"\" $((2 * rows))" | cksum; }

# `outage SECONDS`: MinIO is killed, and starts again so much later.
outage() {
    local end=$((SECONDS + $1))
    end_minio
    until_holds is_past "$end"
    start_minio
}

is_past() { ((SECONDS >= $1)); }

the_stores_write_the_files() {
    local said
    said=$(ctl backup --to 's3://backups/some folder/one' 2>&1)
    [[ $said != *'through the command'* ]]
    ctl backup list 's3://backups/some folder' | grep --quiet '^one .*finished'
    ctl backup verify 's3://backups/some folder/one' | grep --quiet "whole, $rows rows"
}

a_backup_outlasts_an_outage() {
    local backup
    ctl backup --to s3://backups/two --limit 10 &
    backup=$!
    until_holds has_files two
    outage 15
    wait "$backup"
    ctl backup verify s3://backups/two | grep --quiet "whole, $rows rows"
}

a_restore_outlasts_an_outage() {
    local before restore
    before=$(all_rows)
    shell -e 'delete-range "" "\xff"' >/dev/null
    ctl restore --from s3://backups/two --limit 10 &
    restore=$!
    until_holds has_rows
    outage 15
    wait "$restore"
    expect 'the rows' "$(all_rows)" "$before"
}

a_backup_that_gave_up_is_run_again() {
    local backup
    refused_with 'tried for' ctl --timeout 3 backup --to s3://backups/three --limit 10 &
    backup=$!
    until_holds has_files three
    end_minio
    wait "$backup"
    start_minio
    refused_with 'is no whole backup' ctl backup verify s3://backups/three
    ctl backup --to s3://backups/three
    ctl backup verify s3://backups/three | grep --quiet "whole, $rows rows"
}

one_of_two_backups_gets_the_place() {
    local first second done=0
    ctl backup --to s3://backups/four &
    first=$!
    ctl backup --to s3://backups/four &
    second=$!
    ! wait "$first" || done=$((done + 1))
    ! wait "$second" || done=$((done + 1))
    expect 'backups that say done' "$done" 1
    ctl backup verify s3://backups/four | grep --quiet "whole, $rows rows"
}

refusals() {
    refused_with SignatureDoesNotMatch env AWS_SECRET_ACCESS_KEY=wrong "$PONTOON" ctl --addr "$address" backup \
        --to s3://backups/five
    refused_with NoSuchBucket ctl backup --to s3://nowhere/five
}

start
start_minio
s3 PUT backups
"$PONTOON" bench raw load --addr "$address" --keys "$rows" --value-size 1000 >/dev/null
run the_stores_write_the_files a_backup_outlasts_an_outage a_restore_outlasts_an_outage \
    a_backup_that_gave_up_is_run_again one_of_two_backups_gets_the_place refusals
