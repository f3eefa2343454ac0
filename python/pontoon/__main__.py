"""The command `pontoon`, and `python -m pontoon`."""

import os
import sys

from ._node import NO_PROGRAM, PROGRAM


def main() -> None:
    """Becomes the program, so that signals and the exit code are the program's own."""
    if not PROGRAM.exists():
        sys.exit(f"pontoon: {NO_PROGRAM}")
    os.execv(PROGRAM, ["pontoon", *sys.argv[1:]])


if __name__ == "__main__":
    main()
