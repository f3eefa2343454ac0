"""The stores below Kubernetes. The suite has a network of its own, so the ports are fixed."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

from engine import run, until

PONTOON = os.environ["PONTOON"]


class Store:
    """Processes that serve etcd's API, by their address."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.folder.mkdir()
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def launch(self, address: str, *words: str | Path) -> None:
        with (self.folder / f"{address}.log").open("ab") as log:
            self.processes[address] = subprocess.Popen(words, stdout=log, stderr=log)

    def urls(self) -> str:
        return ",".join(f"http://{address}" for address in self.processes)

    def ask(self, *words: str) -> Any:
        return json.loads(
            run("etcdctl", "--endpoints", self.urls(), "-w", "json", *words)
        )

    def serves(self) -> bool:
        words = ["etcdctl", "--endpoints", self.urls(), "endpoint", "health"]
        return subprocess.run(words, capture_output=True, check=False).returncode == 0

    def save(self) -> Path:
        path = self.folder / "snapshot.db"
        last = list(self.processes)[-1]
        run("timeout", "60", "etcdctl", "--endpoints", last, "snapshot", "save", path)
        return path

    def kill(self, address: str) -> None:
        process = self.processes.pop(address)
        process.kill()
        process.wait()

    def stop(self) -> None:
        for address in list(self.processes):
            self.kill(address)


class Etcd(Store):
    def start(self, snapshot: Path | None = None) -> None:
        data = self.folder / "data"
        if snapshot:
            # Since 3.6 only etcdutl reads snapshots.
            tool = shutil.which("etcdutl") or "etcdctl"
            run(tool, "snapshot", "restore", snapshot, "--data-dir", data)
        self.launch("127.0.0.1:2379", "etcd", "--data-dir", data)
        until("etcd", self.serves)


class Pontoon(Store):
    ADDRESSES = ("127.0.0.1:2401", "127.0.0.1:2402", "127.0.0.1:2403")

    def start(self) -> None:
        for address in self.ADDRESSES:
            self.start_node(address)
        until("three members", self.is_healthy)

    def start_node(self, address: str) -> None:
        founding = ("--join", ",".join(self.ADDRESSES), "--bootstrap-expect", "3")
        place = ("--listen", address, "--data-dir", str(self.folder / address))
        self.launch(address, PONTOON, "start", *place, *founding)

    def ctl(self, *words: str | Path) -> list[str | Path]:
        return [PONTOON, "ctl", "--addr", ",".join(self.processes), *words]

    def is_healthy(self) -> bool:
        done = subprocess.run(self.ctl("health"), capture_output=True, check=False)
        is_whole = done.returncode == 0 and self.serves()
        return is_whole and len(self.ask("member", "list")["members"]) == 3

    def leader(self) -> str | None:
        for each in self.ask("endpoint", "status"):
            if each["Status"]["header"]["member_id"] == each["Status"].get("leader"):
                return str(each["Endpoint"]).removeprefix("http://")
        return None
