"""Makes a client from addresses, credentials and certificates."""

from __future__ import annotations

import base64
import os
import re
import ssl
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, TypedDict

import httpx

from ._blocking import Database
from ._cluster import Cluster
from ._database import AsyncDatabase
from ._errors import Invalid
from ._io import AsyncIo, BlockingIo, Io

if TYPE_CHECKING:
    from typing_extensions import Unpack

_DEFAULT_PORT = 2379
_DEFAULT_ADDRESS = f"127.0.0.1:{_DEFAULT_PORT}"


class Options(TypedDict, total=False):
    user: str | None
    password: str | None
    token: str | None
    ca: str | os.PathLike[str] | None
    cert: str | os.PathLike[str] | None
    key: str | os.PathLike[str] | None
    keyspace: str | None
    timeout: float


def connect(
    addresses: str | Iterable[str] = _DEFAULT_ADDRESS, **options: Unpack[Options]
) -> Database:
    """A blocking client. It opens connections when it needs them.

    An address is HOST:PORT or a URL; several are a list, or have commas between them.
    `user` and `password`, or `token`, authenticate. `ca`, `cert` and `key` are PEM files,
    and turn TLS on. `keyspace` names a keyspace. Retries end after `timeout` seconds.
    """
    return Database(_cluster(BlockingIo, addresses, options))


def connect_async(
    addresses: str | Iterable[str] = _DEFAULT_ADDRESS, **options: Unpack[Options]
) -> AsyncDatabase:
    """A client for asyncio, with the arguments of `connect`."""
    return AsyncDatabase(_cluster(AsyncIo, addresses, options))


def _cluster(
    io: Callable[[ssl.SSLContext], Io], addresses: str | Iterable[str], options: Options
) -> Cluster:
    known = Options.__optional_keys__
    if unknown := options.keys() - known:
        raise TypeError(f"unknown option {min(unknown)!r}: there are {sorted(known)}")
    timeout = options.get("timeout", 30)
    if not isinstance(timeout, (int, float)) or not timeout > 0:
        raise Invalid(f"timeout must be a positive number of seconds, not {timeout!r}")
    if isinstance(addresses, str):
        addresses = addresses.split(",")
    tls = options.get("ca") is not None or options.get("cert") is not None
    endpoints = list(dict.fromkeys(_endpoint(it.strip(), tls) for it in addresses))
    if not endpoints:
        raise Invalid("there must be at least one address")
    keyspace = options.get("keyspace")
    query = {} if keyspace is None else {"keyspace": keyspace}
    return Cluster(io(_tls(options)), endpoints, _headers(options), query, timeout)


def _endpoint(address: str, tls: bool) -> str:
    if "@" in address:
        raise Invalid("an address takes no credentials: give user and password")
    text = address
    if "://" not in address:
        port = "" if ":" in address.rpartition("]")[2] else f":{_DEFAULT_PORT}"
        text = f"{'https' if tls else 'http'}://{address}{port}"
    try:
        url = httpx.URL(text)
    except httpx.InvalidURL as error:
        raise Invalid(f"bad address {address!r}: {error}") from None
    served = (
        url.scheme in ("http", "https") and url.host and 0 <= (url.port or 0) < 2**16
    )
    if not served or url.query or url.fragment:
        raise Invalid(f"bad address {address!r}: expected HOST:PORT or an HTTP URL")
    if tls and url.scheme == "http":
        raise Invalid(f"certificates are given, but {address!r} does not use TLS")
    return str(url).rstrip("/")


def _headers(options: Options) -> dict[str, str]:
    user, password = options.get("user"), options.get("password")
    if (user is None) != (password is None):
        raise Invalid("give both user and password")
    if (token := options.get("token")) is not None:
        if user is not None:
            raise Invalid("give either user or token")
        if not re.fullmatch("[!-~]+", token):
            raise Invalid("a token is printable ASCII without spaces")
        return {"Authorization": f"Bearer {token}"}
    if user is None:
        return {}
    if ":" in user:
        raise Invalid(
            f"user {user!r} has a colon, and so needs a certificate or a token"
        )
    credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
    return {"Authorization": f"Basic {credentials}"}


def _tls(options: Options) -> ssl.SSLContext:
    ca, cert, key = options.get("ca"), options.get("cert"), options.get("key")
    if key is not None and cert is None:
        raise Invalid("key needs cert")
    # Not create_default_context: since Python 3.13 it refuses many private CAs.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        if ca is None:
            context.load_default_certs()
        else:
            context.load_verify_locations(ca)
    except OSError as error:
        raise Invalid(f"cannot load ca {ca}: {error}") from None
    try:
        if cert is not None:
            context.load_cert_chain(cert, key)
    except OSError as error:
        raise Invalid(f"cannot load cert {cert} with key {key}: {error}") from None
    return context
