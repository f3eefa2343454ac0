#!/usr/bin/env bash
# The Helm chart and the compose file, without a container engine. Run by interop/run, which counts the tests.
#
# Arguments go to pytest, and name the tests; interop/kubernetes runs so.
# All of it runs in namespaces of its own: no port, mount or process is left on the machine.
set -euo pipefail
: "${PONTOON:?names no binary: run this through ./x interop}"

if (($$ != 1)); then
    exec unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$@"
fi
# Holds the roots of the containers and their volumes, and the names of their networks.
mount -t tmpfs tmpfs /run
ip link set lo up
python -m pytest -v -p no:cacheprovider --basetemp /run/tests "${@:-$(dirname "$0")}"
