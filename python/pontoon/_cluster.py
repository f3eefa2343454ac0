"""Requests to the nodes: failover, backoff, and the settling of lost commits."""

from __future__ import annotations

import random
import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode

import httpx

from ._bytes import Data, encode
from ._errors import (
    Denied,
    Error,
    Failed,
    Invalid,
    TlsError,
    TooLarge,
    Unauthenticated,
    Unavailable,
    UnknownOutcome,
    from_json,
)
from ._io import Io

_CONNECT_SECONDS = 3
# A node that works gives up, or sends a checkpoint, after 10 s.
SILENCE_SECONDS = 15.0
# The last try before a deadline still gets the time to succeed.
_LAST_TRY_SECONDS = 1

# Independent of `random.seed`, which would make workers retry in step.
_jitter = random.SystemRandom()


class Backoff:
    """The pauses between the tries of one call, and its deadline."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._deadline = time.monotonic() + cluster.timeout
        self._longest = 0.01
        self._refused: set[str] = set()
        # By endpoint: what a node said, and why else a try failed.
        self._answers: dict[str, str] = {}
        self._failures: dict[str, str] = {}

    @property
    def remaining(self) -> float:
        return self._deadline - time.monotonic()

    async def pause(self, error: Error) -> None:
        """Waits for the next try, or raises `error` if there is to be none."""
        remaining = self.remaining
        if not error.retryable or remaining <= 0:
            raise error
        await self._cluster.io.sleep(min(_jitter.uniform(0, self._longest), remaining))
        self._longest = min(2 * self._longest, 1)

    async def fail_over(self, endpoint: str, error: Error) -> None:
        """Prepares a try on the next node, or raises `error` if that cannot help."""
        if not isinstance(error, (Unavailable, TlsError)):
            raise error
        self._cluster.avoid(endpoint)
        if isinstance(error, TlsError):
            self._refused.add(endpoint)
            if len(self._refused) < len(self._cluster.endpoints):
                return
        else:
            error = self._summarize(endpoint, error)
        await self.pause(error)

    def _summarize(self, endpoint: str, error: Error) -> Unavailable:
        """Names each address tried. Nodes' answers come first, since they know the cause."""
        if str(error).startswith(endpoint):
            self._failures[endpoint] = str(error)
        else:
            self._answers[endpoint] = f"{endpoint}: {error}"
        rest = (why for at, why in self._failures.items() if at not in self._answers)
        return Unavailable("; ".join([*self._answers.values(), *rest]))


@dataclass
class Cluster:
    io: Io
    endpoints: list[str]
    """Distinct URLs. Requests go to the first."""
    headers: Mapping[str, str] = field(repr=False)
    query: Mapping[str, str]
    timeout: float
    closed: bool = False

    def avoid(self, endpoint: str) -> None:
        self.endpoints = sorted(self.endpoints, key=lambda it: it == endpoint)

    def request(
        self, url: str, query: Mapping[str, Data], body: object, silence: float
    ) -> httpx.Request:
        if self.closed:
            raise Invalid("the client is closed")
        if query := {**self.query, **query}:
            url += "?" + urlencode(query)
        timeout = httpx.Timeout(silence, connect=min(silence, _CONNECT_SECONDS))
        return httpx.Request(
            "GET" if body is None else "POST",
            url,
            headers=self.headers,
            json=body,
            extensions={"timeout": timeout.as_dict()},
        )

    async def read(self, body: object) -> Any:
        return await self._repeat("read", body, "snapshot")

    async def outcome(self, commit_id: str, key: bytes) -> int | None:
        body = {"commit_id": commit_id, "key": encode(key)}
        try:
            answer = await self._repeat("outcome", body, "committed")
        except Error as error:
            # The cause may be retryable, but the transaction must not run again.
            unknown = UnknownOutcome(f"commit {commit_id} may be applied: {error}")
            unknown.commit_id, unknown.key = commit_id, key
            raise unknown from error
        return int(answer["commit_ts"]) if answer["committed"] else None

    async def commit(self, body: object, commit_id: str, key: bytes) -> int:
        """Any error but `UnknownOutcome` means that the commit is never applied."""
        backoff = Backoff(self)
        while True:
            endpoint = self.endpoints[0]
            try:
                answer = await self._post(
                    endpoint, "commit", body, "commit_ts", backoff
                )
                return int(answer["commit_ts"])
            except httpx.HTTPError as raised:
                failure = raised
            error = to_error(endpoint, failure)
            if not isinstance(failure, (httpx.ConnectError, httpx.ConnectTimeout)):
                break
            await backoff.fail_over(endpoint, error)
        # Even a node's `unavailable` is not final: a proxy may have tried another first.
        if _node_error(failure) and not isinstance(
            error, (Unavailable, UnknownOutcome)
        ):
            raise error
        self.avoid(endpoint)
        if (commit_ts := await self.outcome(commit_id, key)) is not None:
            return commit_ts
        if isinstance(error, UnknownOutcome):
            raise Unavailable("the commit was interrupted, and is rolled back")
        raise error

    async def _repeat(self, route: str, body: object, expected: str) -> Any:
        backoff = Backoff(self)
        while True:
            endpoint = self.endpoints[0]
            try:
                return await self._post(endpoint, route, body, expected, backoff)
            except httpx.HTTPError as failure:
                error = to_error(endpoint, failure)
            await backoff.fail_over(endpoint, error)

    async def _post(
        self, endpoint: str, route: str, body: object, expected: str, backoff: Backoff
    ) -> Any:
        """A response is a node's only if it has the field `expected`."""
        silence = min(max(backoff.remaining, _LAST_TRY_SECONDS), SILENCE_SECONDS)
        if may_hang := len(self.endpoints) // 2:
            # Nodes that hang must leave time for one that works.
            silence = min(silence, self.timeout / (may_hang + 1))
        request = self.request(f"{endpoint}/api/v1/{route}", {}, body, silence)
        response = await self.io.send(request)
        try:
            answer = response.json()
        except ValueError:
            answer = None
        if not isinstance(answer, dict) or answer.get(expected) is None:
            raise httpx.DecodingError(f"not a node's response: {response.text[:80]!r}")
        return answer


def to_error(endpoint: str, failure: httpx.HTTPError) -> Error:
    if isinstance(failure, httpx.HTTPStatusError):
        return _node_error(failure) or _proxy_error(endpoint, failure.response)
    kind = TlsError if _is_refused_handshake(failure) else Unavailable
    return kind(f"{endpoint}: {str(failure) or type(failure).__name__}")


def _node_error(failure: httpx.HTTPError) -> Error | None:
    if not isinstance(failure, httpx.HTTPStatusError):
        return None
    try:
        return from_json(failure.response.json())
    except (ValueError, KeyError, TypeError):
        return None


def _proxy_error(endpoint: str, response: httpx.Response) -> Error:
    status = response.status_code
    kinds = {401: Unauthenticated, 403: Denied, 413: TooLarge}
    transient = status >= 500 or status in (408, 429)
    kind = kinds.get(status, Unavailable if transient else Failed)
    return kind(f"{endpoint}: HTTP {status}: {' '.join(response.text[:200].split())}")


def _is_refused_handshake(cause: BaseException | None) -> bool:
    while cause is not None and not isinstance(cause, ssl.SSLError):
        cause = cause.__cause__ or cause.__context__
    reason = getattr(cause, "reason", None) or ""
    return any(word in reason for word in ("CERTIFICATE", "ALERT", "VERSION"))
