"""Keys, values and ranges, and their form in JSON."""

from __future__ import annotations

import base64
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Union

from ._errors import Invalid

Data = Union[str, bytes]
Pair = tuple[bytes, bytes]


def to_bytes(data: Data, what: str) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytes, bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"{what} must be str or bytes, not {type(data).__name__}")


def to_key(data: Data) -> bytes:
    if key := to_bytes(data, "a key"):
        return key
    raise Invalid("a key must not be empty")


def to_keys(keys: Iterable[Data]) -> list[bytes]:
    if isinstance(keys, (str, bytes)):
        raise TypeError("expected a list of keys, not a single key")
    return [to_key(key) for key in keys]


def encode(data: bytes | None) -> str | dict[str, str] | None:
    if data is None:
        return None
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def decode(data: str | dict[str, str]) -> bytes:
    return data.encode() if isinstance(data, str) else base64.b64decode(data["base64"])


def decode_value(data: str | dict[str, str] | None) -> bytes | None:
    return None if data is None else decode(data)


@dataclass(frozen=True)
class Range:
    """The keys from `start` up to, but without, `end`. An empty bound is open."""

    start: bytes
    end: bytes

    @staticmethod
    def of(prefix: Data, start: Data, end: Data) -> Range:
        prefix = to_bytes(prefix, "prefix")
        start, end = to_bytes(start, "start"), to_bytes(end, "end")
        if prefix and (start or end):
            raise Invalid("give either prefix, or start and end")
        if end and start > end:
            raise Invalid(f"start {start!r} is above end {end!r}")
        if stem := prefix.rstrip(b"\xff"):
            end = stem[:-1] + bytes([stem[-1] + 1])
        return Range(prefix or start, end)

    def __contains__(self, key: bytes) -> bool:
        return self.start <= key and (not self.end or key < self.end)

    def __bool__(self) -> bool:
        return self.start in self

    def split(self, key: bytes, reverse: bool) -> tuple[Range, Range]:
        """The part that a scan has covered once it returns `key`, and the rest."""
        if reverse:
            return Range(key, self.end), Range(self.start, key)
        return Range(self.start, key + b"\0"), Range(key + b"\0", self.end)

    def to_json(self) -> dict[str, object]:
        return {"start": encode(self.start), "end": encode(self.end)}
