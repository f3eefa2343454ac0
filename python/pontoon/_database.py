"""The calls of the client. `Database` wraps and documents them."""

from __future__ import annotations

import functools
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

from ._bytes import Data, Pair, Range, to_bytes, to_key, to_keys
from ._cluster import Backoff, Cluster
from ._errors import Error
from ._scan import PAGE_SIZE, Scan
from ._snapshot import Snapshot
from ._transaction import AsyncTransaction, Isolation
from ._watch import AsyncWatch

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self

    P = ParamSpec("P")

T = TypeVar("T")


class AsyncDatabase:
    """`Database` for the tasks of one event loop, made by `connect_async`."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster

    async def now(self) -> int:
        return int((await self._cluster.read({}))["snapshot"])

    async def get(self, key: Data, *, at: int | None = None) -> bytes | None:
        return (await self.get_many([key], at=at))[0]

    async def get_many(
        self, keys: Iterable[Data], *, at: int | None = None
    ) -> list[bytes | None]:
        return await Snapshot(self._cluster, at).get(to_keys(keys))

    def scan(
        self,
        prefix: Data = "",
        *,
        start: Data = "",
        end: Data = "",
        limit: int | None = None,
        reverse: bool = False,
        page_size: int = PAGE_SIZE,
        at: int | None = None,
    ) -> AsyncIterator[Pair]:
        keys = Range.of(prefix, start, end)
        return Scan(Snapshot(self._cluster, at), {}, keys, limit, reverse, page_size)

    async def put(self, key: Data, value: Data) -> int:
        return await self._write(lambda tx: tx.put(key, value))

    async def delete(self, key: Data) -> int:
        return await self._write(lambda tx: tx.delete(key))

    async def _write(self, write: Callable[[AsyncTransaction], None]) -> int:
        async def commit(tx: AsyncTransaction) -> int:
            write(tx)
            commit_ts = await tx.commit()
            assert commit_ts is not None, "there is a write"
            return commit_ts

        return await self.transact(commit, isolation="snapshot")

    def begin(self, *, isolation: Isolation = "serializable") -> AsyncTransaction:
        return AsyncTransaction(self._cluster, isolation)

    async def transact(
        self,
        function: Callable[[AsyncTransaction], Awaitable[T]],
        *,
        isolation: Isolation = "serializable",
    ) -> T:
        backoff = Backoff(self._cluster)
        while True:
            tx = self.begin(isolation=isolation)
            try:
                async with tx:
                    return await function(tx)
            except Error as error:
                await tx._before_rerun(error, backoff)

    def transactional(
        self, function: Callable[Concatenate[AsyncTransaction, P], Awaitable[T]]
    ) -> Callable[P, Coroutine[Any, Any, T]]:
        async def call(*args: P.args, **kwargs: P.kwargs) -> T:
            return await self.transact(lambda tx: function(tx, *args, **kwargs))

        return functools.wraps(function)(call)

    async def outcome(self, commit_id: str, key: Data) -> int | None:
        return await self._cluster.outcome(commit_id, to_key(key))

    async def watch(self, prefix: Data = "", *, after: int | None = None) -> AsyncWatch:
        after = await self.now() if after is None else after
        return AsyncWatch(self._cluster, to_bytes(prefix, "prefix"), after)

    async def close(self) -> None:
        self._cluster.closed = True
        await self._cluster.io.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
