"""The arguments of scenarios, and the checks of their values."""

import re
from argparse import ArgumentTypeError
from collections.abc import Callable
from dataclasses import dataclass


def at_least(least: int) -> Callable[[str], int]:
    def parse(text: str) -> int:
        if not (text.isdecimal() and int(text) >= least):
            raise ArgumentTypeError(f"'{text}' is not a number of at least {least}")
        return int(text)

    return parse


def matching(pattern: str, expected: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        if not re.fullmatch(pattern, text):
            raise ArgumentTypeError(f"expected {expected}, not '{text}'")
        return text

    return parse


def one_of(*choices: str) -> Callable[[str], str]:
    return matching("|".join(choices), f"one of {', '.join(choices)}")


def node_count(text: str) -> int:
    return int(one_of("1", "3")(text))


POSITIVE = at_least(1)


@dataclass(frozen=True)
class Argument:
    """It reaches the scenario's function as a keyword argument."""

    name: str
    help: str
    default: object = None
    # The default with --quick, if that differs.
    quick: object = None
    parse: Callable[[str], object] = POSITIVE

    @property
    def key(self) -> str:
        return self.name.removeprefix("--")

    @property
    def nargs(self) -> str | None:
        if isinstance(self.default, list):
            return "*"
        return "?" if self.default is not None and self.key == self.name else None

    def text(self) -> str:
        defaults = self.default if isinstance(self.default, list) else [self.default]
        shown = " ".join(map(str, defaults))
        return f"{self.help} (default: {shown})" if self.default else self.help

    def fallback(self, quick: bool) -> object:
        return self.quick if quick and self.quick is not None else self.default


def parts(*names: str) -> Argument:
    return Argument("parts", "the parts to run", list(names), parse=one_of(*names))


def rounds(default: int) -> Argument:
    return Argument("--rounds", "repetitions of each measurement", default, 1)
