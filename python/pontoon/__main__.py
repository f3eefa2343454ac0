"""The command `pontoon`, and `python -m pontoon`."""

import os
import sys

from . import PROGRAM


def main() -> None:
    """Becomes the program, so that signals and the exit code are the program's own."""
    os.execv(PROGRAM, ["pontoon", *sys.argv[1:]])


if __name__ == "__main__":
    main()
