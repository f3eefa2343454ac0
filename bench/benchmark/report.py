"""Prints figures and tables as they are measured, and has the statistics for them."""

import math
import statistics
from collections.abc import Sequence

# Student's t for a 95 % interval, from one degree of freedom on.
STUDENT = (12.71, 4.30, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26, 2.23)


def number(value: float) -> str:
    """Three significant digits, or all digits before the point."""
    if isinstance(value, int) or value == 0 or abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.{2 - math.floor(math.log10(abs(value)))}f}"


def row(label: str, *cells: float | str) -> None:
    texts = (cell if isinstance(cell, str) else number(cell) for cell in cells)
    print(f"{label:<48}", *(f"{text:>12}" for text in texts), flush=True)


def heading(title: str, *columns: str) -> None:
    print()
    row(title, *columns)


def figure(label: str, value: float, unit: str = "") -> None:
    print(f"{label:<64} {number(value):>12} {unit}".rstrip(), flush=True)


def overhead(label: str, ratios: Sequence[float]) -> None:
    """The median of the rounds' ratios of cost, in percent above 1, and their range."""
    percents = sorted(100 * ratio - 100 for ratio in ratios)
    spread = f"% (rounds: {percents[0]:.1f} to {percents[-1]:.1f})"
    figure(label, statistics.median(percents), spread)


def ratio_with_interval(ratios: Sequence[float]) -> str:
    """The geometric mean of the rounds' ratios, with its 95 % confidence interval."""
    mean, freedom = statistics.geometric_mean(ratios), len(ratios) - 1
    if freedom == 0:
        return f"{mean:.3f}"
    t = STUDENT[freedom - 1] if freedom <= len(STUDENT) else 1.96 + 2.7 / freedom
    error = statistics.stdev(map(math.log, ratios)) / math.sqrt(len(ratios))
    factor = math.exp(t * error)
    return f"{mean:.3f} ({mean / factor:.2f} to {mean * factor:.2f})"
