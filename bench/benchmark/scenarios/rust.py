"""Figures that Rust tests print. These build their own binary, and ignore $PONTOON."""

import os
import subprocess
from pathlib import Path

from .. import report
from ..session import ROOT, Session

COPROCESSOR_TESTS = """
cargo test --workspace --lib --test it --test bounded --test expressions --
--include-ignored --nocapture --test-threads 1
measure_what_a_row_costs measure_point_reads_and_long_scans a_request_takes
measure_functions_over_short_and_long_values measure_what_whole_plans_cost
"""


def coprocessor(_: Session, program: Path | str) -> None:
    # Tests allocate with glibc, which would map the pages of each large column anew.
    env = {"MALLOC_MMAP_THRESHOLD_": 32 << 20, "MALLOC_TRIM_THRESHOLD_": 1 << 30}
    _x(COPROCESSOR_TESTS, **env, **({"PONTOON_OLD": program} if program else {}))


def limits(_: Session, mib: list[int]) -> None:
    for limit in mib:
        report.heading(f"memory-limit = {limit} MiB")
        test = "test -P long -p pontoon beside_every_load -- --ignored --nocapture"
        _x(test, LIMIT_MIB=limit)


def catch_up(_: Session, mib: int) -> None:
    _x("test -P long -p pontoon a_node_catches_up_within --nocapture", MIB=mib)


def _x(command: str, **variables: object) -> None:
    env = os.environ | {name: str(value) for name, value in variables.items()}
    subprocess.run([ROOT / "x", *command.split()], env=env, check=True)
