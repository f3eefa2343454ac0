#!/usr/bin/env bash
# `scripts/call.sh FUNCTION ARGS...`: gives Python the functions of setup.sh and rocksdb.sh, which stay in shell
# because `./x run` must work without Python.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
source scripts/setup.sh

"$@"
