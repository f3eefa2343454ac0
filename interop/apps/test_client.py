"""What only the Python client has, on the cluster."""

import asyncio
import multiprocessing
import os
import random
import re
import subprocess
from pathlib import Path
from typing import Any

import pontoon
import pytest
from servers import ROOT, Servers


def test_a_conflict_runs_the_function_again(db: pontoon.Database, prefix: str) -> None:
    @db.transactional
    def append(tx: pontoon.Transaction, tail: bytes) -> bytes:
        if prefix not in tx:
            db.put(prefix, "first")
        tx[prefix] = (tx.get(prefix) or b"") + tail
        return tx[prefix]

    assert append(tail=b"!") == db.get(prefix) == b"first!"


def test_an_exception_discards_the_writes(db: pontoon.Database, prefix: str) -> None:
    with pytest.raises(KeyError, match="missing"), db.begin() as tx:
        tx[prefix] = "1"
        tx[prefix + "copy"] = tx[prefix + "missing"]
    assert db.get_many([prefix, prefix + "copy"]) == [None, None]
    with pytest.raises(pontoon.Invalid, match="has ended"):
        tx[prefix] = "2"


def test_scans_agree_with_a_dictionary(db: pontoon.Database, prefix: str) -> None:
    draw = random.Random(1)
    tails = (b"", b"\0", b"\0\0", b"a", b"a\0", b"b", b"\xff", b"\xff\xff")
    keys = [prefix.encode() + tail for tail in tails]
    model: dict[bytes, bytes] = {}
    for number in range(40):
        with db.begin() as tx:
            first, second, deleted = draw.sample(keys, 3)
            tx[first] = tx[second] = model[first] = model[second] = b"%d" % number
            del tx[deleted]
            model.pop(deleted, None)
            start, end = sorted(draw.sample(keys, 2))
            limit, reverse = draw.choice([None, 1, 3]), draw.random() < 0.5
            within = [pair for pair in model.items() if start <= pair[0] < end]
            scan = tx.scan(
                start=start, end=end, limit=limit, reverse=reverse, page_size=2
            )
            assert list(scan) == sorted(within, reverse=reverse)[:limit]


def test_scans_continue_behind_the_longest_keys(
    db: pontoon.Database, prefix: str
) -> None:
    manual = (ROOT / "docs/http-api.md").read_text().replace(",", "")
    [longest] = re.findall(r"a key; a value \| (\d+) bytes", manual)
    keys = [prefix.ljust(int(longest), letter).encode() for letter in "ab"]
    for key in keys:
        db.put(key, "")
    with db.begin() as tx:
        assert list(dict(tx.scan(prefix, limit=2, page_size=1))) == keys
        del tx[keys[0]]


def test_forked_processes_share_a_client(db: pontoon.Database, prefix: str) -> None:
    @db.transactional
    def count(tx: pontoon.Transaction) -> None:
        tx[prefix] = str(int(tx[prefix]) + 1)

    db.put(prefix, "0")
    fork = multiprocessing.get_context("fork")
    children = [fork.Process(target=count) for _ in range(3)]
    for child in children:
        child.start()
    for child in children:
        child.join()
    assert db.get(prefix) == b"3"


def test_a_cancelled_wait_loses_no_commit(servers: Servers, prefix: str) -> None:
    async def main() -> None:
        async with (
            pontoon.connect_async(servers.plain) as db,
            await db.watch(prefix) as watch,
        ):
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(watch), 0.05)
            commit_ts = await db.put(prefix, "1")
            assert (await anext(watch)).commit_ts == commit_ts

    asyncio.run(main())


def test_a_restore_resets_a_watch(
    db: pontoon.Database, servers: Servers, prefix: str, tmp_path: Path
) -> None:
    start, end = prefix + "b", prefix + "c"
    pontoon.connect(servers.plain).put(start, "restored")
    backup = ("ctl", "--addr", servers.plain, "backup", "--to", tmp_path)
    subprocess.check_call([os.environ["PONTOON"], *backup])
    with db.watch(prefix) as watch:
        part = ("--data-only", "--from-key", start, "--to-key", end)
        servers.pontoon("ctl", "restore", "--from", tmp_path, *part)
        with pytest.raises(pontoon.WatchReset) as reset:
            # Restored keys also come as a commit if the watch has not passed them.
            for commit in watch:
                assert commit.changes == [(start.encode(), b"restored")]
    changed = db.scan(start=reset.value.start, end=reset.value.end)
    assert list(changed) == [(start.encode(), b"restored")]


def test_refusals_are_not_retried(servers: Servers, options: dict[str, Any]) -> None:
    with pytest.raises(pontoon.TlsError, match="certificate verify failed"):
        pontoon.connect(f"https://{node}" for node in servers.nodes).now()
    with pytest.raises(pontoon.Unauthenticated):
        next(pontoon.connect(servers.proxy, ca=servers.ca).watch(after=1))
    with pytest.raises(pontoon.Invalid, match="keyspace"):
        pontoon.connect(servers.proxy, keyspace="nowhere", **options).get("a")
