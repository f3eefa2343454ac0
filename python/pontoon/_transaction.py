"""A transaction: a snapshot, what was read from it, and a buffer of writes."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING, Literal, get_args

from ._bytes import Data, Pair, Range, encode, to_bytes, to_key, to_keys
from ._cluster import Backoff, Cluster
from ._errors import Error, Invalid
from ._scan import PAGE_SIZE, Scan
from ._snapshot import Snapshot

if TYPE_CHECKING:
    from typing_extensions import Self

Isolation = Literal["serializable", "snapshot"]


class AsyncTransaction:
    """`Transaction` for asyncio. Reads are awaited, also `tx[key]`; writes are not."""

    def __init__(self, cluster: Cluster, isolation: Isolation) -> None:
        if isolation not in get_args(Isolation):
            raise Invalid(
                f"isolation is 'serializable' or 'snapshot', not {isolation!r}"
            )
        self._cluster = cluster
        self._isolation = isolation
        self._snapshot = Snapshot(cluster)
        self._reads: dict[bytes, bytes | None] = {}
        self._scans: list[Scan] = []
        self._writes: dict[bytes, bytes | None] = {}
        self._maybe_applied = False

    async def get(self, key: Data) -> bytes | None:
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        self._snapshot.check_open()
        wanted = to_keys(keys)
        known = ChainMap(self._writes, self._reads)
        if missing := {key for key in wanted if key not in known}:
            self._reads.update(zip(missing, await self._snapshot.get(missing)))
            self._snapshot.check_open()
        return [known[key] for key in wanted]

    def scan(
        self,
        prefix: Data = "",
        *,
        start: Data = "",
        end: Data = "",
        limit: int | None = None,
        reverse: bool = False,
        page_size: int = PAGE_SIZE,
    ) -> AsyncIterator[Pair]:
        self._snapshot.check_open()
        keys = Range.of(prefix, start, end)
        scan = Scan(self._snapshot, self._writes, keys, limit, reverse, page_size)
        self._scans.append(scan)
        return scan

    def put(self, key: Data, value: Data) -> None:
        self._snapshot.check_open()
        self._writes[to_key(key)] = to_bytes(value, "a value")

    def delete(self, key: Data) -> None:
        self._snapshot.check_open()
        self._writes[to_key(key)] = None

    async def commit(self) -> int | None:
        snapshot = self._snapshot
        snapshot.check_open()
        snapshot.ended = True
        if not self._writes:
            return None
        if not snapshot.commit_id:
            await snapshot.read()
        body: dict[str, object] = {
            "snapshot": str(snapshot.ts),
            "commit_id": snapshot.commit_id,
            "writes": [
                {"key": encode(key), "value": encode(value)}
                for key, value in self._writes.items()
            ],
        }
        if self._isolation == "serializable":
            ranges = {scan.covered for scan in self._scans if scan.covered}
            body["reads"] = {
                "keys": [encode(key) for key in self._reads],
                "ranges": [keys.to_json() for keys in ranges],
            }
        self._maybe_applied = True
        try:
            return await self._cluster.commit(
                body, snapshot.commit_id, min(self._writes)
            )
        except Error as error:
            self._maybe_applied = not error.retryable
            raise

    def rollback(self) -> None:
        self._snapshot.ended = True

    async def _before_rerun(self, error: Error, backoff: Backoff) -> None:
        """A function that has called `commit` itself and fails later must not run again."""
        if self._maybe_applied:
            raise error
        await backoff.pause(error)

    async def __getitem__(self, key: Data) -> bytes:
        if (value := await self.get(key)) is None:
            raise KeyError(key)
        return value

    __setitem__ = put
    __delitem__ = delete
    # Otherwise `key in tx` would try tx[0], tx[1], ... forever.
    __iter__ = None

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        if kind is not None:
            self.rollback()
        elif not self._snapshot.ended:
            await self.commit()
