"""Three nodes as separate processes. The ports are fixed: the suite has its own network."""

import json
import os
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

PORTS = (21001, 21002, 21003)
ADDRESSES = [f"127.0.0.1:{port}" for port in PORTS]

# Long enough for a busy machine.
PATIENCE_S = 120

T = TypeVar("T")


def until(what: str, look: Callable[[], T | None]) -> T:
    """Looks until there is something. A server that does not answer has nothing yet."""
    end = time.monotonic() + PATIENCE_S
    failure = None
    while time.monotonic() < end:
        try:
            if found := look():
                return found
        except (OSError, subprocess.CalledProcessError) as error:
            failure = error
        time.sleep(0.1)
    raise AssertionError(f"{what}: not within {PATIENCE_S} s ({failure})")


def ask(port: int, path: str, body: object = None) -> Any:
    """GET, or POST if there is a body."""
    data = None if body is None else json.dumps(body).encode()
    url = f"http://127.0.0.1:{port}{path}"
    with urllib.request.urlopen(url, data, PATIENCE_S) as answer:
        return json.load(answer)


def spawn(log: Path, *command: str | Path) -> subprocess.Popen[bytes]:
    with log.open("ab") as output:
        return subprocess.Popen(command, stdout=output, stderr=output)


class Nodes:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        for port in PORTS:
            self.start(port)
        self.await_voters()

    def start(self, port: int) -> None:
        self.running[port] = spawn(
            self.folder / f"node-{port}.log",
            *(os.environ["PONTOON"], "start", "--listen", f"127.0.0.1:{port}"),
            *("--data-dir", self.folder / f"node-{port}"),
            *("--join", ",".join(ADDRESSES), "--bootstrap-expect", "3"),
        )

    def await_voters(self) -> None:
        def votes(port: int) -> bool:
            members = ask(port, "/v3/cluster/member/list", {})["members"]
            voters = [member for member in members if "isLearner" not in member]
            return len(voters) == 3

        until("three voters", lambda: all(map(votes, PORTS)))
        self.await_health()

    def await_health(self) -> None:
        """A node that is not healthy answers with an error."""
        until("health", lambda: [ask(port, "/health") for port in self.running])

    def leader(self) -> int:
        def leads(port: int) -> bool:
            status = ask(port, "/v3/maintenance/status", {})
            return bool(status.get("leader") == status["header"]["member_id"])

        return until("a leader", lambda: next(filter(leads, self.running), None))

    def kill(self, port: int) -> None:
        """SIGKILL."""
        process = self.running.pop(port)
        process.kill()
        process.wait()
