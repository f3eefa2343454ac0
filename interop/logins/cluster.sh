#!/usr/bin/env bash
# Runs a command beside three nodes that speak TLS and whose logins are on.
#
#     interop/logins/cluster.sh API-VERSION COMMAND...
#
# The command finds the nodes in PONTOON_LOGINS, their API version in PONTOON_API, and these certificates in the
# folder PONTOON_TLS. In API version 2 the prefixes lie in the keyspace DEFAULT.
#
#     file          common name   may
#     root.pem      root          everything; the password is "secret"
#     client.pem    shop          read and write the prefixes "key-" and "files", and the keyspace "shop"
#     reader.pem    reader        read the prefix "key-0000003", which holds no primary of the doomed clients
#     stranger.pem  stranger      nothing, since no user has this name
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source scripts/clients.sh
source interop/subjects.sh

readonly api=$1 tls=$folder/tls

# `certify FILE COMMON-NAME OPENSSL-ARGUMENTS...`
certify() {
    openssl req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 1 -subj "/CN=$2" \
        -keyout "$tls/$1.key" -out "$tls/$1.pem" "${@:3}" 2>"$folder/openssl" || fail "$(<"$folder/openssl")"
}

ctl() {
    "$PONTOON" ctl --addr "$address" --ca "$tls/ca.pem" --cert "$tls/root.pem" --key "$tls/root.key" "$@" >/dev/null
}

command -v openssl >/dev/null || need_debian_packages openssl
mkdir "$tls"
certify ca authority -addext basicConstraints=critical,CA:TRUE
signed=(-CA "$tls/ca.pem" -CAkey "$tls/ca.key" -addext basicConstraints=CA:FALSE)
certify node node "${signed[@]}" -addext subjectAltName=IP:127.0.0.1
certify client shop "${signed[@]}"
for user in root reader stranger; do
    certify "$user" "$user" "${signed[@]}"
done

printf '%s\n' '[security]' "ca-path = '$tls/ca.pem'" "cert-path = '$tls/node.pem'" "key-path = '$tls/node.key'" \
    >"$folder/nodes.toml"
flags=(--config "$folder/nodes.toml" --api-version "$api")
export PONTOON_NODES=3
start

ctl users add root --role root <<<secret
ctl roles add selling
ctl roles add looking
keyspace=()
if [[ $api == 2 ]]; then
    keyspace=(--keyspace DEFAULT)
    ctl keyspaces create shop
    ctl keyspaces create bank
    ctl roles grant selling readwrite --keyspace shop
fi
ctl roles grant selling readwrite "${keyspace[@]}" --prefix key-
ctl roles grant selling readwrite "${keyspace[@]}" --prefix files
ctl roles grant looking read "${keyspace[@]}" --prefix key-0000003
ctl users add shop --no-password --role selling
ctl users add reader --no-password --role looking
until_holds ctl auth enable

PONTOON_LOGINS=$address PONTOON_API=$api PONTOON_TLS=$tls "${@:2}" || { tail -n 20 "$folder/log"; exit 1; }
