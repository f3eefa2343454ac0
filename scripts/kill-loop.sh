#!/usr/bin/env bash
# Kills the server under load again and again, and looks for every acknowledged write.
# `./x kill-loop --help` has the arguments.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/clients.sh

need_pontoon
clients_cargo run --quiet --package kill-loop -- "$@"
