"""The command line, made from the table of scenarios."""

import argparse
import shlex
import signal
import subprocess
import sys
from collections.abc import Sequence
from typing import Any

from .process import BenchmarkError
from .session import Session, build_directory
from .table import SCENARIOS, Scenario

NOTES = """The binary under test is $PONTOON, or else that of `./x build --dist`. Nothing else
should run meanwhile. `./x bench SCENARIO --help` lists a scenario's arguments."""
QUICK = "tiny sizes and durations: checks the scenario, but its figures mean nothing"


def parse(words: Sequence[str]) -> tuple[Scenario, bool, dict[str, Any]]:
    """The scenario, whether --quick is given, and the scenario's arguments."""
    parser = argparse.ArgumentParser(
        prog="./x bench", description="Measures the documented figures.", epilog=NOTES
    )
    commands = parser.add_subparsers(dest="name", metavar="SCENARIO", title="scenarios")
    for name, scenario in SCENARIOS.items():
        about = f"{scenario.summary} (docs/{scenario.page})"
        command = commands.add_parser(name, help=about, description=about)
        command.add_argument("--quick", action="store_true", help=QUICK)
        for it in scenario.arguments:
            command.add_argument(it.name, type=it.parse, nargs=it.nargs, help=it.text())
    given = vars(parser.parse_args(words or ["--help"]))
    scenario, quick = SCENARIOS[given["name"]], given["quick"]
    values = {it.key: given[it.key] or it.fallback(quick) for it in scenario.arguments}
    return scenario, quick, values


def main() -> None:
    # An exit unwinds the stack, so the session stops its servers.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(128 + received))
    try:
        scenario, quick, arguments = parse(sys.argv[1:])
        with Session(build_directory(), quick) as session:
            scenario.run(session, **arguments)
    except subprocess.CalledProcessError as error:
        command = shlex.join(map(str, error.cmd))
        sys.exit(f"bench: `{command}` exited with status {error.returncode}")
    except (BenchmarkError, OSError) as error:
        sys.exit(f"bench: {error}")
