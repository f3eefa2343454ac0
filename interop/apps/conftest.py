"""One cluster for all tests. Each test has a prefix of its own."""

import itertools
import signal
import ssl
from collections.abc import Iterator
from typing import Any

import pontoon
import pytest
from faults import Faults, serve
from servers import PASSWORD, PATIENCE_S, USER, Servers

_numbers = itertools.count()


@pytest.fixture(scope="session")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    servers = Servers(tmp_path_factory.mktemp("servers"))
    try:
        servers.start_all()
        yield servers
    finally:
        servers.stop_all()


@pytest.fixture
def faults(servers: Servers) -> Iterator[Faults]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(servers.directory / "node.pem", servers.directory / "node.key")
    faults = Faults(servers)
    with serve(faults.proxy, tls) as faults.url:
        yield faults


@pytest.fixture
def options(servers: Servers) -> dict[str, Any]:
    return {"ca": servers.ca, "user": USER, "password": PASSWORD, "timeout": PATIENCE_S}


@pytest.fixture
def db(servers: Servers, options: dict[str, Any]) -> Iterator[pontoon.Database]:
    with pontoon.connect(servers.proxy, **options) as db:
        yield db


@pytest.fixture
def prefix() -> str:
    return f"python/{next(_numbers)}/"


@pytest.fixture(autouse=True)
def time_limit() -> Iterator[None]:
    """A watch that misses a commit would wait forever."""
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the test hangs"))
    signal.alarm(3 * PATIENCE_S)
    yield
    signal.alarm(0)
