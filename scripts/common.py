"""Messages, child processes and settings that the programs of this directory share."""

import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import NoReturn

Word = str | Path

ROOT = Path(__file__).resolve().parent.parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "pontoon"

# Runs a function of scripts/setup.sh or scripts/rocksdb.sh.
CALL = ROOT / "scripts/call.sh"

# In CI, Cargo must use the versions of Cargo.lock.
LOCKED = ["--locked"] if os.environ.get("CI") else []


def say(message: str) -> None:
    print(f"x: {message}", file=sys.stderr, flush=True)


def fail(message: str) -> NoReturn:
    say(message)
    sys.exit(1)


def target_directory() -> Path:
    return Path(os.environ.get("CARGO_TARGET_DIR") or fail("run this through ./x"))


def run(*command: Word) -> None:
    subprocess.run(command, check=True)


def succeeds(*command: Word, env: Mapping[str, str] | None = None) -> bool:
    return subprocess.run(command, env=env, check=False).returncode == 0


def output(*command: Word, env: Mapping[str, str] | None = None) -> str:
    """The standard output of a command that must succeed, without the last newline."""
    return subprocess.check_output(command, env=env, text=True).removesuffix("\n")


def need_debian_packages(*packages: str) -> None:
    if not succeeds(CALL, "need_debian_packages", *packages):
        sys.exit(1)


def rustc_property(name: str) -> str:
    """A line of `rustc --version --verbose`, such as `host`."""
    for line in output("rustc", "--version", "--verbose").splitlines():
        if line.startswith(f"{name}: "):
            return line.removeprefix(f"{name}: ")
    fail(f"rustc does not report its {name}")


def run_main(main: Callable[[list[str]], None]) -> None:
    """Reports expected failures in one line, and cleans up after SIGINT and SIGTERM."""
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        main(sys.argv[1:])
    except subprocess.CalledProcessError as error:
        command = shlex.join(map(str, error.cmd))
        fail(f"`{command}` failed with status {error.returncode}")
    except OSError as error:
        fail(str(error))
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
