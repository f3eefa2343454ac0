"""The Python client against scripted responses, which a cluster gives only by chance."""

import asyncio
import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pontoon
import pytest
from faults import Reply, error_body, serve
from pontoon._events import Parser

READ = 200, b'{"snapshot": "5", "commit_id": "c5"}'
COMMITTED = 200, b'{"committed": true, "commit_ts": "7"}'
ROLLED_BACK = 200, b'{"committed": false, "commit_ts": null}'


@contextmanager
def scripted(
    *replies: Reply, timeout: float = 30
) -> Iterator[tuple[pontoon.Database, list[str]]]:
    """A client and the routes that it calls. The last reply is repeated."""
    routes: list[str] = []

    def respond(path: str, _: bytes) -> Reply:
        routes.append(path.removeprefix("/api/v1/"))
        return replies[: len(routes)][-1]

    with serve(respond) as url, pontoon.connect(url, timeout=timeout) as db:
        yield db, routes


def commit(key: str, ts: int, last: bool = True) -> bytes:
    data = json.dumps({"commit_ts": str(ts), "changes": [{"key": key, "value": ""}]})
    resume = f"id: {ts}\n" if last else ""
    return f"event: commit\n{resume}data: {data}\n\n".encode()


@pytest.mark.parametrize(
    "reply",
    [
        (200, b"<p>"),
        (200, b"{}"),
        (504, b'{"error": "late"}'),
        (504, error_body("unknown_outcome", False)),
    ],
)
def test_an_unclear_response_is_settled(reply: Reply) -> None:
    with scripted(READ, reply, None, COMMITTED) as (db, routes):
        assert db.put("a", "1") == 7
    assert routes == ["read", "commit", "outcome", "outcome"]


def test_an_unknown_outcome_is_never_run_again() -> None:
    too_old = 410, error_body("too_old", True)
    with scripted(READ, None, too_old, COMMITTED) as (db, routes):
        with pytest.raises(pontoon.UnknownOutcome) as unknown:
            db.put("a", "1")
        assert db.outcome(unknown.value.commit_id, unknown.value.key) == 7
    assert routes == ["read", "commit", "outcome", "outcome"]


def test_a_function_that_has_committed_is_never_run_again() -> None:
    def function(tx: pontoon.Transaction) -> None:
        tx["a"] = "1"
        tx.commit()
        raise pontoon.Unavailable("a later call")

    with scripted(READ, COMMITTED) as (db, routes), pytest.raises(pontoon.Unavailable):
        db.transact(function)
    assert routes == ["read", "commit"]


def test_a_proxy_s_limit_is_not_retried() -> None:
    with (
        scripted(READ, (413, b"<p>"), ROLLED_BACK) as (db, _),
        pytest.raises(pontoon.TooLarge, match="HTTP 413"),
    ):
        db.put("a", "1")


def test_retries_end_at_the_timeout() -> None:
    with (
        scripted(None, timeout=0.05) as (db, _),
        pytest.raises(pontoon.Unavailable, match="127.0.0.1"),
    ):
        db.put("a", "1")


def test_a_silent_node_leaves_time_for_the_next() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        serve(lambda *_: READ) as url,
    ):
        db = pontoon.connect([f"127.0.0.1:{silent.getsockname()[1]}", url], timeout=2)
        assert db.now() == 5


def test_the_last_error_begins_with_a_node_s_answer() -> None:
    with (
        serve(lambda *_: None) as broken,
        serve(lambda *_: (503, error_body("unavailable", True))) as node,
        pytest.raises(pontoon.Unavailable, match=f"^{node}: .*; {broken}: "),
    ):
        pontoon.connect([broken, node], timeout=1).get("a")


def test_concurrent_first_reads_share_a_snapshot() -> None:
    clock = iter("123")

    def respond(_: str, body: bytes) -> Reply:
        at = json.loads(body).get("at") or next(clock)
        answer = {"snapshot": at, "commit_id": "c", "values": [at]}
        return 200, json.dumps(answer).encode()

    async def read(url: str) -> set[bytes]:
        async with pontoon.connect_async(url) as db, db.begin() as tx:
            return set(await asyncio.gather(tx["a"], tx["b"], tx["c"]))

    with serve(respond) as url:
        assert len(asyncio.run(read(url))) == 1


def test_a_stream_that_breaks_within_a_timestamp_repeats_nothing() -> None:
    shared = commit("b", 3, last=False) + commit("c", 3)
    with scripted((200, commit("a", 2) + shared[:-1]), (200, shared)) as (db, routes):
        watch = db.watch(after=1)
        seen = [(next(watch).changes[0].key, watch.position) for _ in range(3)]
    assert seen == [(b"a", 2), (b"b", 2), (b"c", 3)]
    assert routes == ["watch?prefix=&from=1", "watch?prefix=&from=2"]


def test_a_watch_continues_after_a_reset_and_raises_a_failure() -> None:
    reset = b'event: reset\nid: 2\ndata: {"ts": "2", "start": "a", "end": ""}\n\n'
    failure = b"event: failure\ndata: %s\n\n" % error_body("too_old", True)
    with scripted((200, reset + commit("a", 3) + failure), (200, failure)) as (db, _):
        watch = db.watch(after=1)
        with pytest.raises(pontoon.WatchReset) as raised:
            next(watch)
        assert vars(raised.value) == {"ts": 2, "start": b"a", "end": b""}
        assert next(watch).commit_ts == 3
        with pytest.raises(pontoon.TooOld):
            next(watch)


def test_a_watch_leaves_a_silent_node(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pontoon._watch.SILENCE_SECONDS", 0.1)
    with (
        socket.create_server(("127.0.0.1", 0)) as silent,
        serve(lambda *_: (200, commit("a", 2))) as url,
    ):
        db = pontoon.connect([f"127.0.0.1:{silent.getsockname()[1]}", url])
        assert next(db.watch(after=1)).commit_ts == 2


def test_events_may_be_split_anywhere() -> None:
    stream = b": comment\n\n" + commit("a", 2).replace(b"\n", b"\r\n")
    parser = Parser()
    parsed = [batch for byte in stream for batch in parser.feed(bytes([byte]))]
    assert parsed == [(2, [pontoon.Commit(2, [pontoon.Change(b"a", b"")])])]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda db: db.put("a", 1), "a value must be str or bytes, not int"),
        (lambda db: db.put("a", None), "not NoneType"),
        (lambda db: db.get(""), "must not be empty"),
        (lambda db: db.get_many("ab"), "a list of keys"),
        (lambda db: db.scan("a", end="b"), "either prefix"),
        (lambda db: db.scan(start="b", end="a"), "is above end"),
        (lambda db: db.scan(limit=-1), "limit must be"),
        (lambda db: db.begin(isolation="none"), "not 'none'"),
        (lambda db: db.transact(asyncio.sleep), "connect_async"),
        (lambda db: next(db.transact(lambda tx: tx.scan())), "has ended"),
        (lambda db: db.close() or db.now(), "is closed"),
    ],
)
def test_a_bad_call_sends_nothing(call: Any, message: str) -> None:
    with (
        scripted(None) as (db, routes),
        pytest.raises((TypeError, pontoon.Invalid), match=message),
    ):
        call(db)
    assert not routes


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"addresses": []}, "at least one"),
        ({"addresses": "127.0.0.1:port"}, "bad address"),
        ({"addresses": "http://127.0.0.1:1", "ca": "ca.pem"}, "does not use TLS"),
        ({"ca": "missing.pem"}, "missing.pem"),
        ({"user": "ann"}, "both user and password"),
        ({"username": "ann"}, "unknown option 'username'"),
        ({"timeout": 0}, "positive"),
    ],
)
def test_a_bad_option_is_named(arguments: Any, message: str) -> None:
    with pytest.raises((TypeError, pontoon.Invalid), match=message):
        pontoon.connect(**arguments)
