"""Gives a stopped node a whole day of made-up curves, for the page's test and benchmark.

    day.py DATA_FOLDER

The layout is that of crates/server/web/src/history/charts.rs: its first table, as
releases without the curve of conflicts write it.
"""

import math
import random
import struct
import sys
import time
from pathlib import Path

# Seconds between two points, and slots: the hour, then the day.
SPANS = [(10, 360), (60, 1440)]

# The usual size of each measure. Noise makes every value as long as a real one.
SIZES = [9e3, 3e3, 0.1, 0.9, 0.8, 6, 3, 0.5, 2, 0.7, 2e9, 8e10, 0.4, 0, 0]


def point(at_s: int) -> bytes:
    wave = 1 + 0.5 * math.sin(at_s / 86400 * math.tau)
    values = (float(f"{size * wave * random.uniform(0.9, 1.1):.4e}") for size in SIZES)
    return struct.pack(f"<I{len(SIZES)}f", at_s, *values)


def main() -> None:
    slots = []
    for step, count in SPANS:
        latest = int(time.time()) // step
        slots += [point((latest - (latest - at) % count) * step) for at in range(count)]
    Path(sys.argv[1], "history", "curves-1").write_bytes(b"".join(slots))


if __name__ == "__main__":
    main()
