#!/usr/bin/env bash
# Our Python and TypeScript clients, installed outside the checkout. Run by interop/run, which counts the tests.
set -euo pipefail
: "${PONTOON:?names no binary: run this through ./x interop}"

PONTOON=$(realpath "$PONTOON")
root=$(realpath "$(dirname "$0")/../..")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

python -m pip install --quiet --no-index --no-deps --no-build-isolation --target installed "$root/python"
PYTHONPATH="$work/installed:$root/examples/job-queue" \
    python -m pytest -v -p no:cacheprovider --basetemp "$work/tests" "$root/interop/apps" "$@"
