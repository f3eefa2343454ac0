"""Parses a watch's server-sent events."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, NamedTuple

from ._bytes import decode, decode_value
from ._errors import WatchReset, from_json


class Change(NamedTuple):
    """A key's new value, which is None after a deletion."""

    key: bytes
    value: bytes | None


@dataclass(frozen=True)
class Commit:
    """One transaction's changes under a watch's prefix."""

    commit_ts: int
    changes: list[Change]


class Parser:
    """Holds events back until an id follows, since a resumed stream repeats them."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._fields: dict[bytes, bytes] = {}
        self._held: list[Commit | WatchReset] = []

    def feed(self, chunk: bytes) -> Iterator[tuple[int, list[Commit | WatchReset]]]:
        """Yields each id with the events up to it, and raises a `failure` event."""
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            line = bytes(self._line + end).removesuffix(b"\r")
            self._line.clear()
            if line:
                name, _, value = line.partition(b":")
                self._fields[name] = value.removeprefix(b" ")
                continue
            fields, self._fields = self._fields, {}
            if b"data" in fields:
                self._hold(fields.get(b"event"), json.loads(fields[b"data"]))
            if b"id" in fields:
                events, self._held = self._held, []
                yield int(fields[b"id"]), events
        self._line += rest

    def _hold(self, kind: bytes | None, data: Any) -> None:
        if kind == b"commit":
            changes = [
                Change(decode(change["key"]), decode_value(change["value"]))
                for change in data["changes"]
            ]
            self._held.append(Commit(int(data["commit_ts"]), changes))
        elif kind == b"reset":
            start, end = decode(data["start"]), decode(data["end"])
            reset = WatchReset(f"the keys from {start!r} to {end!r} changed in bulk")
            reset.ts, reset.start, reset.end = int(data["ts"]), start, end
            self._held.append(reset)
        elif kind == b"failure":
            raise from_json(data)
