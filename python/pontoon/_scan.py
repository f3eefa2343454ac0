"""Pages of a snapshot, merged with a transaction's own writes."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping

from ._bytes import Pair, Range, decode
from ._errors import Invalid
from ._snapshot import Snapshot

PAGE_SIZE = 1000


class Scan:
    def __init__(
        self,
        snapshot: Snapshot,
        writes: Mapping[bytes, bytes | None],
        keys: Range,
        limit: int | None,
        reverse: bool,
        page_size: int,
    ) -> None:
        if limit is not None:
            _check_count("limit", limit, 0)
        _check_count("page_size", page_size, 1)
        self.covered: Range | None = None
        """What the caller has seen, which is less than what was fetched."""
        self._snapshot = snapshot
        self._keys = keys
        self._left = limit
        self._reverse = reverse
        self._page_size = page_size
        self._writes = {key: value for key, value in writes.items() if key in keys}
        self._unfetched: Range | None = keys
        self._page: deque[Pair] = deque()

    def __aiter__(self) -> Scan:
        return self

    async def __anext__(self) -> Pair:
        self._snapshot.check_open()
        if self._left == 0:
            raise StopAsyncIteration
        while not self._page and self._unfetched:
            await self._fetch(self._unfetched)
        if not self._page:
            self.covered = self._keys
            raise StopAsyncIteration
        key, value = self._page.popleft()
        self.covered, _ = self._keys.split(key, self._reverse)
        if self._left is not None:
            self._left -= 1
        return key, value

    async def _fetch(self, keys: Range) -> None:
        limit = self._page_size
        if self._left is not None:
            # Each own write may hide one stored key.
            limit = min(limit, self._left + len(self._writes))
        wanted = {**keys.to_json(), "limit": limit, "reverse": self._reverse}
        [page] = (await self._snapshot.read(ranges=[wanted]))["ranges"]
        stored = {decode(item["key"]): decode(item["value"]) for item in page["items"]}
        self._unfetched = None
        if page["more"]:
            keys, self._unfetched = keys.split(next(reversed(stored)), self._reverse)
        own = {key: value for key, value in self._writes.items() if key in keys}
        merged = sorted({**stored, **own}.items(), reverse=self._reverse)
        self._page.extend((key, value) for key, value in merged if value is not None)


def _check_count(name: str, count: object, least: int) -> None:
    if not isinstance(count, int) or count < least:
        raise Invalid(f"{name} must be an integer of at least {least}, not {count!r}")
