"""Patroni keeps one primary of PostgreSQL, by a key with a lease and a watch."""

import json
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from nodes import ADDRESSES, PATIENCE_S, PORTS, Nodes, ask, spawn, until

# Patroni's least time for the leader's key, and the pause between its rounds.
TTL_S, ROUND_S = 20, 2


class Member:
    """Patroni with its PostgreSQL."""

    def __init__(self, folder: Path, number: int) -> None:
        self.name = f"pg{number}"
        self.api, self.port = 21010 + number, 21020 + number
        self.data, self.config = folder / self.name, folder / f"{self.name}.yml"
        api, address = f"127.0.0.1:{self.api}", f"127.0.0.1:{self.port}"
        timing = {"ttl": TTL_S, "loop_wait": ROUND_S, "retry_timeout": 9}
        config = {
            "scope": "demo",
            "name": self.name,
            "etcd3": {"hosts": ADDRESSES},
            "restapi": {"listen": api, "connect_address": api},
            "bootstrap": {"dcs": timing, "initdb": ["no-sync", {"auth": "trust"}]},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(self.data),
                "pgpass": str(folder / f"{self.name}.pgpass"),
                "parameters": {"unix_socket_directories": "", "fsync": "off"},
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator"},
                },
            },
        }
        self.config.write_text(json.dumps(config))
        self.start()

    def start(self) -> None:
        self.process = spawn(self.config.with_suffix(".log"), "patroni", self.config)

    def sql(self, statement: str) -> str:
        server = f"host=127.0.0.1 port={self.port} user=postgres"
        return run("psql", "-XAtc", statement, server)

    def await_role(self, role: str) -> None:
        until(f"{self.name} as {role}", lambda: ask(self.api, f"/{role}"))

    def await_rows(self, count: int) -> None:
        rows = "select count(*) from t"
        until(f"rows at {self.name}", lambda: self.sql(rows) == str(count))

    def crash(self) -> None:
        """Patroni gives nothing back, so its key must run out."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        run("pg_ctl", "stop", "--mode", "immediate", "--pgdata", self.data)


def run(*command: str | Path) -> str:
    done = subprocess.run(
        command, check=True, capture_output=True, text=True, timeout=PATIENCE_S
    )
    return done.stdout.strip()


@pytest.fixture
def members(nodes: Nodes) -> Iterator[tuple[Member, Member]]:
    """A primary with a table, and its replica."""
    first = Member(nodes.folder, 1)
    first.await_role("primary")
    first.sql("create table t as select 1")
    second = Member(nodes.folder, 2)
    second.await_rows(1)
    yield first, second
    for member in (first, second):
        member.process.terminate()
        member.process.wait(PATIENCE_S)


def test_the_primary_outlasts_the_leader_and_is_replaced_when_it_dies(
    nodes: Nodes, members: tuple[Member, Member]
) -> None:
    first, second = members
    log = first.config.with_suffix(".log")

    def rounds() -> int:
        return log.read_text().count("the leader with the lock")

    # Three leaders in a row: Patroni's own node is most likely among them.
    for _ in PORTS:
        lost = nodes.leader()
        nodes.kill(lost)
        enough = rounds() + 1 + TTL_S // ROUND_S // 2
        until("further rounds", lambda: rounds() > enough)  # noqa: B023
        nodes.start(lost)
        nodes.await_voters()
    assert "demot" not in log.read_text().lower()
    assert ask(first.api, "/primary")["timeline"] == 1
    first.sql("insert into t values (2)")
    second.await_rows(2)

    # The key runs out at a leader that has never seen a renewal.
    first.crash()
    nodes.kill(nodes.leader())
    second.await_role("primary")
    until("a write", lambda: second.sql("insert into t values (3)"))
    second.await_rows(3)

    first.start()
    first.await_rows(3)
    first.await_role("replica")
    control = ("patronictl", "--config-file", first.config)
    until("streaming", lambda: "streaming" in run(*control, "list"))
    run(*control, "switchover", "--force", "--candidate", first.name)
    first.await_role("primary")
    second.await_role("replica")
