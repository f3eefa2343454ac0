"""A watch that resumes on any node, and delivers each commit once."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator
from typing import TYPE_CHECKING

import httpx

from ._cluster import SILENCE_SECONDS, Backoff, Cluster, to_error
from ._errors import Error, Invalid, Unavailable, WatchReset
from ._events import Commit, Parser

if TYPE_CHECKING:
    from typing_extensions import Self


class AsyncWatch:
    """`Watch` for asyncio. A wait that is cancelled, as by a timeout, loses nothing."""

    def __init__(self, cluster: Cluster, prefix: bytes, after: int) -> None:
        self._cluster = cluster
        self._prefix = prefix
        self._received = after
        # Each event with the position from which a new watch would deliver it again.
        self._ready: deque[tuple[int, Commit | WatchReset]] = deque()
        self._endpoint = ""
        self._stream: AsyncGenerator[bytes, None] | None = None
        self._parser = Parser()
        self._waiting = False
        self._closed = False

    @property
    def position(self) -> int:
        return self._ready[0][0] if self._ready else self._received

    async def close(self) -> None:
        self._closed = True
        if not self._waiting:
            await self._disconnect()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Commit:
        if self._waiting:
            raise Invalid("another caller is waiting for this watch")
        self._waiting = True
        try:
            while not self._ready and not self._closed:
                await self._advance()
        finally:
            self._waiting = False
        if self._closed:
            await self._disconnect()
            raise StopAsyncIteration
        _, event = self._ready.popleft()
        if isinstance(event, WatchReset):
            raise event
        return event

    async def _advance(self) -> None:
        """Waits for a newer id. A stream that only repeats the last one is no progress."""
        before, backoff = self._received, None
        while self._received == before and not self._ready and not self._closed:
            error = await self._receive()
            # Events before a failure come first. The failure recurs if it lasts.
            if error and not self._ready:
                backoff = backoff or Backoff(self._cluster)
                await backoff.fail_over(self._endpoint, error)

    async def _receive(self) -> Error | None:
        stream = self._stream or self._connect()
        try:
            for ts, events in self._parser.feed(await stream.__anext__()):
                self._ready.extend((self._received, event) for event in events)
                self._received = ts
        except BaseException as failure:
            await self._disconnect()
            if isinstance(failure, StopAsyncIteration):
                return Unavailable(f"{self._endpoint}: the watch's stream has ended")
            if isinstance(failure, httpx.HTTPError):
                return to_error(self._endpoint, failure)
            if isinstance(failure, Error):
                return failure
            raise
        return None

    def _connect(self) -> AsyncGenerator[bytes, None]:
        self._endpoint = self._cluster.endpoints[0]
        request = self._cluster.request(
            f"{self._endpoint}/api/v1/watch",
            {"prefix": self._prefix, "from": str(self._received)},
            None,
            SILENCE_SECONDS,
        )
        self._parser = Parser()
        self._stream = self._cluster.io.stream(request)
        return self._stream

    async def _disconnect(self) -> None:
        stream, self._stream = self._stream, None
        if stream:
            await stream.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
