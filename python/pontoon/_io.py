"""All of the client's I/O.

The rest of the client is written once, as coroutines that await nothing but an `Io`.
`BlockingIo` never suspends, so with it `run` completes them without an event loop.
"""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import AsyncGenerator, Awaitable
from typing import Protocol, TypeVar, cast

import httpx

T = TypeVar("T")

# Each watch holds a connection, and must not make other calls wait for one.
_LIMITS = httpx.Limits(max_connections=None, max_keepalive_connections=64)


class Io(Protocol):
    """Failures, and responses without success, raise `httpx.HTTPError`."""

    async def send(self, request: httpx.Request) -> httpx.Response: ...
    def stream(self, request: httpx.Request) -> AsyncGenerator[bytes, None]: ...
    async def sleep(self, seconds: float) -> None: ...
    async def close(self) -> None: ...


class AsyncIo:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._client = httpx.AsyncClient(verify=tls, limits=_LIMITS, trust_env=False)

    async def send(self, request: httpx.Request) -> httpx.Response:
        return (await self._client.send(request)).raise_for_status()

    async def stream(self, request: httpx.Request) -> AsyncGenerator[bytes, None]:
        response = await self._client.send(request, stream=True)
        try:
            if not response.is_success:
                await response.aread()
            async for chunk in response.raise_for_status().aiter_bytes():
                yield chunk
        finally:
            await response.aclose()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def close(self) -> None:
        await self._client.aclose()


class BlockingIo:
    def __init__(self, tls: ssl.SSLContext) -> None:
        self._tls = tls
        self._clients: dict[int, httpx.Client] = {}

    @property
    def _client(self) -> httpx.Client:
        """A forked child on its parent's connections would get the parent's responses."""
        if (pid := os.getpid()) not in self._clients:
            new = httpx.Client(verify=self._tls, limits=_LIMITS, trust_env=False)
            self._clients.setdefault(pid, new)
        return self._clients[pid]

    async def send(self, request: httpx.Request) -> httpx.Response:
        return self._client.send(request).raise_for_status()

    async def stream(self, request: httpx.Request) -> AsyncGenerator[bytes, None]:
        response = self._client.send(request, stream=True)
        try:
            if not response.is_success:
                response.read()
            for chunk in response.raise_for_status().iter_bytes():
                yield chunk
        finally:
            response.close()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251 - there is no event loop

    async def close(self) -> None:
        self._client.close()


def run(call: Awaitable[T]) -> T:
    try:
        next(call.__await__())
    except StopIteration as done:
        return cast(T, done.value)
    raise AssertionError("blocking I/O never suspends")
