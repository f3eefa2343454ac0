#!/usr/bin/env bash
# The users of etcd's JSON gateway on three nodes. Run by interop/run, which counts the tests.
#
# All of it runs in namespaces of its own: no port or process is left on the machine.
set -euo pipefail
: "${PONTOON:?names no binary: run this through ./x interop}"

if (($$ != 1)); then
    exec unshare --map-root-user --net --pid --fork --kill-child --mount-proc "$0" "$@"
fi
ip link set lo up
# PostgreSQL refuses to run as root. Another name for the same user still reaches the same files.
unshare --map-user=nobody --map-group=nogroup python -m pytest -v -p no:cacheprovider "$(dirname "$0")" "$@"
