"""Reads at one timestamp, which the first read fixes unless it is given."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from typing import Any

from ._bytes import decode_value, encode
from ._cluster import Cluster
from ._errors import Invalid


class Snapshot:
    def __init__(self, cluster: Cluster, at: int | None = None) -> None:
        self._cluster = cluster
        self._lock = threading.Lock()
        self.ts = at
        self.commit_id = ""
        self.ended = False

    def check_open(self) -> None:
        if self.ended:
            raise Invalid("the transaction has ended")

    async def read(self, **body: object) -> Any:
        at = self.ts
        answer = await self._cluster.read(
            body if at is None else {**body, "at": str(at)}
        )
        with self._lock:
            if self.ts == at:
                self.ts, self.commit_id = int(answer["snapshot"]), answer["commit_id"]
                return answer
        # A concurrent first read was faster, and its timestamp counts.
        return await self.read(**body)

    async def get(self, keys: Iterable[bytes]) -> list[bytes | None]:
        answer = await self.read(keys=[encode(key) for key in keys])
        return [decode_value(value) for value in answer["values"]]
