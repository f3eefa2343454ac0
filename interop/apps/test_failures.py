"""Lost commits and killed nodes: every transaction applies once, and is watched once."""

import random
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any

import pontoon
import pytest
from faults import FAULTS, Faults
from servers import Servers, until


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("two_phases", [False, True])
def test_a_mishandled_commit_applies_once(
    fault: str, two_phases: bool, faults: Faults, options: dict[str, Any], prefix: str
) -> None:
    runs: list[bytes] = []

    def append(tx: pontoon.Transaction) -> None:
        # Each run has its own key, so no conflict can hide a second application.
        runs.append(f"{prefix}{len(runs)}".encode())
        tx[runs[-1]] = ""
        if two_phases:
            tx.get(prefix + "only read")

    faults.pending.append(fault)
    with pontoon.connect(faults.url, **options) as db:
        db.transact(append)
        assert list(db.scan(prefix)) == [(runs[-1], b"")]
    assert not faults.pending
    # Copies that run at once may abort each other.
    expected = {"lose-request": [2], "delay": [2], "duplicate": [1, 2]}
    assert len(runs) in expected.get(fault, [1])


class Bank:
    """Each transfer also counts itself, under its teller's key."""

    def __init__(self, db: pontoon.Database, tellers: int) -> None:
        self.accounts = [b"bank/account/%d" % number for number in range(8)]
        self.acknowledged = [0] * tellers
        self.closing = Event()
        for account in self.accounts:
            db.put(account, "100")

    def serve(self, db: pontoon.Database, teller: int) -> None:
        @db.transactional
        def transfer(tx: pontoon.Transaction, source: bytes, target: bytes) -> None:
            if teller == 0:
                assert sum(int(it) for _, it in tx.scan("bank/account/")) == 800
            tx[source] = str(int(tx[source]) - 7)
            tx[target] = str(int(tx[target]) + 7)
            count = f"bank/teller/{teller}"
            tx[count] = str(int(tx.get(count) or 0) + 1)

        draw = random.Random(teller)
        while not self.closing.is_set():
            transfer(*draw.sample(self.accounts, 2))
            self.acknowledged[teller] += 1

    def audit(self, watch: pontoon.Watch) -> dict[bytes, int]:
        state = dict.fromkeys(self.accounts, 100)
        for commit in watch:
            changes = {key: int(value or 0) for key, value in commit.changes}
            if b"bank/closed" in changes:
                break
            _, _, count = sorted(changes)
            assert changes[count] == state.get(count, 0) + 1
            state |= changes
            assert sum(state[account] for account in self.accounts) == 800
        return state


def test_transfers_and_watches_outlive_the_kill_of_each_node(
    db: pontoon.Database, servers: Servers, options: dict[str, Any]
) -> None:
    direct = pontoon.connect(servers.nodes, **options)
    clients = [db, direct, db, direct]
    bank = Bank(db, len(clients))

    def await_transfers() -> None:
        goal = sum(bank.acknowledged) + 20
        until(
            "transfers",
            lambda: sum(bank.acknowledged) >= goal or any(it.done() for it in tellers),
        )

    with (
        direct,
        ThreadPoolExecutor(len(clients) + 2) as pool,
        db.watch("bank/") as proxied_watch,
        direct.watch("bank/") as direct_watch,
    ):
        audits = [pool.submit(bank.audit, it) for it in (proxied_watch, direct_watch)]
        tellers = [pool.submit(bank.serve, it, n) for n, it in enumerate(clients)]
        try:
            for node in range(3):
                await_transfers()
                servers.kill(node)
                await_transfers()
                servers.start(node)
        finally:
            bank.closing.set()
        for teller in tellers:
            teller.result()
        stored = {key: int(value) for key, value in db.scan("bank/")}
        db.put("bank/closed", "")
        assert [audit.result() for audit in audits] == [stored, stored]
    counted = [stored[b"bank/teller/%d" % n] for n in range(len(clients))]
    assert counted == bank.acknowledged
