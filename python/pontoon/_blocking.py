"""The blocking client: the same coroutines, on I/O that never suspends."""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from typing import TYPE_CHECKING, TypeVar

from ._bytes import Data, Pair
from ._cluster import Backoff, Cluster
from ._database import AsyncDatabase
from ._errors import Error
from ._events import Commit
from ._io import run
from ._scan import PAGE_SIZE
from ._transaction import AsyncTransaction, Isolation
from ._watch import AsyncWatch

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec, Self

    P = ParamSpec("P")

T = TypeVar("T")


class Database:
    """A client, made by `connect`. Threads and forked processes may share it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._core = AsyncDatabase(cluster)

    def now(self) -> int:
        """A timestamp that sees all finished commits, for `at` and `after`."""
        return run(self._core.now())

    def get(self, key: Data, *, at: int | None = None) -> bytes | None:
        """The key's value, now or at a timestamp. None if it has no value."""
        return run(self._core.get(key, at=at))

    def get_many(
        self, keys: Iterable[Data], *, at: int | None = None
    ) -> list[bytes | None]:
        """The values of several keys, in one snapshot and one request."""
        return run(self._core.get_many(keys, at=at))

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
    ) -> Iterator[Pair]:
        """The pairs under `prefix`, or from `start` to before `end`, in one snapshot."""
        return _Items(
            self._core.scan(
                prefix,
                start=start,
                end=end,
                limit=limit,
                reverse=reverse,
                page_size=page_size,
                at=at,
            )
        )

    def put(self, key: Data, value: Data) -> int:
        """Writes one key, and returns the commit timestamp."""
        return run(self._core.put(key, value))

    def delete(self, key: Data) -> int:
        """Deletes one key if it has a value, and returns the commit timestamp."""
        return run(self._core.delete(key))

    def begin(self, *, isolation: Isolation = "serializable") -> Transaction:
        """A transaction that is not retried. A `with` block commits it at its end."""
        return Transaction(self._core.begin(isolation=isolation))

    def transact(
        self,
        function: Callable[[Transaction], T],
        *,
        isolation: Isolation = "serializable",
    ) -> T:
        """Runs `function(tx)` and commits; again after a retryable error, until the timeout."""
        backoff = Backoff(self._cluster)
        while True:
            tx = self.begin(isolation=isolation)
            try:
                with tx:
                    return _finished(function(tx))
            except Error as error:
                run(tx._core._before_rerun(error, backoff))

    def transactional(
        self, function: Callable[Concatenate[Transaction, P], T]
    ) -> Callable[P, T]:
        """`transact` as a decorator. Callers leave out the first argument."""

        def call(*args: P.args, **kwargs: P.kwargs) -> T:
            return self.transact(lambda tx: function(tx, *args, **kwargs))

        return functools.wraps(function)(call)

    def outcome(self, commit_id: str, key: Data) -> int | None:
        """Settles an `UnknownOutcome`: the commit timestamp, or None if never applied."""
        return run(self._core.outcome(commit_id, key))

    def watch(self, prefix: Data = "", *, after: int | None = None) -> Watch:
        """The commits under `prefix` after this call, or after a timestamp."""
        return Watch(run(self._core.watch(prefix, after=after)))

    def close(self) -> None:
        """Closes all connections."""
        run(self._core.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Transaction:
    """Reads one snapshot and its own writes, which stay in the client until the commit."""

    def __init__(self, core: AsyncTransaction) -> None:
        self._core = core

    def get(self, key: Data) -> bytes | None:
        """The key's value, or None where `tx[key]` raises `KeyError`."""
        return run(self._core.get(key))

    def get_many(self, keys: Iterable[Data]) -> list[bytes | None]:
        """The values of several keys, in one request."""
        return run(self._core.get_many(keys))

    def scan(
        self,
        prefix: Data = "",
        *,
        start: Data = "",
        end: Data = "",
        limit: int | None = None,
        reverse: bool = False,
        page_size: int = PAGE_SIZE,
    ) -> Iterator[Pair]:
        """As `Database.scan`, with the writes so far. Only the part iterated can conflict."""
        return _Items(
            self._core.scan(
                prefix,
                start=start,
                end=end,
                limit=limit,
                reverse=reverse,
                page_size=page_size,
            )
        )

    def put(self, key: Data, value: Data) -> None:
        """The same as `tx[key] = value`."""
        self._core.put(key, value)

    def delete(self, key: Data) -> None:
        """The same as `del tx[key]`. The key need not have a value."""
        self._core.delete(key)

    def commit(self) -> int | None:
        """Applies all writes or none. Returns their timestamp, or None without writes."""
        return run(self._core.commit())

    def rollback(self) -> None:
        """Ends the transaction without its writes."""
        self._core.rollback()

    def __getitem__(self, key: Data) -> bytes:
        return run(self._core[key])

    def __contains__(self, key: Data) -> bool:
        return self.get(key) is not None

    __setitem__ = put
    __delitem__ = delete
    __iter__ = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *raised: object) -> None:
        run(self._core.__aexit__(*raised))


class _Items(Iterator[T]):
    """Unlike a generator, it does not look finished after an error."""

    def __init__(self, items: AsyncIterator[T]) -> None:
        self._items = items

    def __next__(self) -> T:
        try:
            return run(self._items.__anext__())
        except StopAsyncIteration:
            raise StopIteration from None


class Watch(_Items[Commit]):
    """Commits in order, each once. Iteration can continue after any error."""

    def __init__(self, core: AsyncWatch) -> None:
        super().__init__(core)
        self._core = core

    @property
    def position(self) -> int:
        """All commits up to this timestamp were delivered: the `after` of a new watch."""
        return self._core.position

    def close(self) -> None:
        """Ends the iteration. A thread that waits notices it at the next checkpoint."""
        run(self._core.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _finished(result: T) -> T:
    """Refuses a function whose body would run only after the commit."""
    if inspect.iscoroutine(result):
        result.close()
        raise TypeError("an async function needs a client from connect_async")
    if inspect.isgenerator(result):
        raise TypeError("a transaction cannot return a generator: return a list")
    return result
