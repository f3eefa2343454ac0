"""The command line of `./x package`, which scripts/help/package.txt describes."""

import os
from pathlib import Path

from ..common import fail, need_debian_packages, run_main, target_directory
from . import build, check, pack, pgo


def binary_for(arguments: list[str]) -> tuple[Path, list[str]]:
    """Builds or finds the binary. Also returns the remaining arguments."""
    match arguments:
        case ["--program", *rest]:
            name = rest[0] if rest else ""
            if not (os.path.isfile(name) and os.access(name, os.X_OK)):
                fail(f"--program needs a built binary, and '{name}' is none")
            return Path(name), rest[1:]
        case ["--tuned", *rest]:
            return pgo.build(), rest
        case ["--arm64", *rest]:
            return build.for_arm64(), rest
        case [flag, *_] if flag.startswith("-"):
            flags = "--tuned, --arm64, --program FILE or --check"
            fail(f"./x package takes {flags}, not '{flag}'")
        case _:
            return build.for_this_machine(), arguments


def main(arguments: list[str]) -> None:
    if arguments[:1] == ["--check"]:
        if len(arguments) < 2:
            fail("usage: ./x package --check DIRECTORY [RELEASE...]")
        releases = arguments[2:] or [build.OLDEST_DEBIAN]
        check.check_packages(Path(arguments[1]).resolve(), releases)
        return
    need_debian_packages("binutils", "dpkg-dev")
    binary, rest = binary_for(arguments)
    directory = Path(rest[0]) if rest and rest[0] else target_directory() / "packages"
    pack.write_packages(binary.resolve(), directory.resolve())


if __name__ == "__main__":
    run_main(main)
