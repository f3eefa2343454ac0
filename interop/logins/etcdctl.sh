#!/usr/bin/env bash
# Debian's unmodified etcdctl manages users, and is one. Runs within cluster.sh, which lists the certificates.
set -euo pipefail
source "$(dirname "${BASH_SOURCE[0]}")/../subjects.sh"

readonly denied='etcdserver: permission denied'

# `as CERTIFICATE ARGUMENTS...`
as() {
    timeout "$patience" etcdctl --cert "$PONTOON_TLS/$1.pem" --key "$PONTOON_TLS/$1.key" "${@:2}"
}

# `add_user NAME PASSWORD`: the user has a role of the same name on the prefix NAME/.
add_user() {
    as root user add "$1:$2"
    as root role add "$1"
    as root role grant-permission "$1" --prefix readwrite "$1/"
    as root user grant-role "$1" "$1"
} >/dev/null

certificate_names() {
    expect 'a put' "$(as client put key-00000030 one)" OK
    expect 'a prefix' "$(as client get --prefix key- --print-value-only)" one
    expect "the reader's get" "$(as reader get key-00000030 --print-value-only)" one
    refused "$denied" as client put other one
    refused "$denied" as client get --prefix key
    refused "$denied" as reader del key-00000030
    refused "$denied" as stranger get key-00000030
    refused "$denied" as client user list
    expect 'a lock' "$(as client lock key-lock echo held)" held
    refused "$denied" as client lock other echo held
}

users_and_roles() {
    add_user ann one
    expect users "$(as root user list | xargs)" 'ann reader root shop'
    expect 'a user' "$(as root user get ann | xargs)" 'User: ann Roles: ann'
    expect 'a role' "$(as root role get ann | xargs)" \
        'Role ann KV Read: [ann/, ann0) (prefix ann/) KV Write: [ann/, ann0) (prefix ann/)'
    refused 'user name already exists' as root user add ann:two
    refused 'role name not found' as root user grant-role ann none
    refused 'invalid auth management' as root user delete root
    as root role delete ann >/dev/null
    expect 'a user without the role' "$(as root user get ann | xargs)" 'User: ann Roles:'
    as root user delete ann >/dev/null
    refused 'user name not found' as root user get ann
}

# A password comes before the certificate's name.
passwords() {
    local node
    add_user bob one
    for node in ${ETCDCTL_ENDPOINTS//,/ }; do
        expect "a put at $node" "$(ETCDCTL_ENDPOINTS=$node as stranger --user bob:one put bob/a 1)" OK
    done
    refused "$denied" as root --user bob:one put other 1
    as stranger --user root:secret user passwd bob --interactive=false <<<two >/dev/null
    expect 'the new password' "$(as stranger --user bob:two get bob/a --print-value-only)" 1
    refused 'authentication failed' as stranger --user bob:one get bob/a
    refused 'no password user' as stranger --user shop:guess get key-00000030
}

hears_a_put() {
    as root put eve/a before && grep --quiet before "$folder/heard"
}

watch_ends_with_its_permission() {
    local watcher status=0 began
    add_user eve one
    as stranger --user eve:one watch --prefix eve/ >"$folder/heard" 2>&1 &
    watcher=$!
    until_holds hears_a_put
    as root role revoke-permission eve --prefix eve/ >/dev/null
    began=$SECONDS
    as root put eve/a after >/dev/null
    wait "$watcher" || status=$?
    ((status != 0 && SECONDS - began <= 2))
    expect 'later events' "$(grep --count after "$folder/heard" || true)" 0
    # Go's client does not pass the reason on.
    grep --quiet 'watch is canceled by the server' "$folder/heard"
}

switch() {
    refused "$denied" as client auth disable
    expect off "$(as root auth disable)" 'Authentication Disabled'
    expect "a stranger's put" "$(as stranger put other 1)" OK
    expect on "$(as stranger auth enable)" 'Authentication Enabled'
    refused "$denied" as stranger put other 2
    expect "a user's put" "$(as client put key-00000030 two)" OK
}

start
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=https://${address//,/,https://} ETCDCTL_CACERT=$PONTOON_TLS/ca.pem
run certificate_names users_and_roles passwords watch_ends_with_its_permission switch
