"""Runs bench/kvbench: loads through the unmodified Go clients of TiKV and etcd."""

import os
import subprocess
from dataclasses import asdict, dataclass
from functools import cache
from pathlib import Path
from typing import NamedTuple

from .cluster import Node, Target
from .process import BenchmarkError, Process
from .session import ROOT, Session, build_directory, need


@dataclass(frozen=True)
class Load:
    """The flags of kvbench, which its README describes. None is kvbench's default."""

    kind: str
    op: str
    clients: int = 1
    ops: int = 1
    keys: int | None = None
    size: int | None = None
    batch: int | None = None
    prefix: str | None = None
    conns: int | None = None
    streams: int | None = None
    random: bool | None = None
    json: bool | None = None
    settle: bool | None = None
    tls: Path | None = None
    since: int | None = None
    tikv: str | None = None
    probekey: str | None = None

    def flags(self, target: Target) -> list[str]:
        values = asdict(self) | {
            # Each client needs an operation, also in a scaled-down load.
            "ops": max(self.ops, self.clients),
            "addr": ",".join(target.addresses),
            "pids": ",".join(map(str, target.pids)),
        }
        return [f"-{name}={it}" for name, it in values.items() if it is not None]


class Result(NamedTuple):
    p99_ms: float
    # The servers' CPU time for one operation.
    cpu_us: float

    @staticmethod
    def parse(line: str) -> "Result":
        fields = line.split("\t")
        p99_ms, per_cpu_second = float(fields[7]), float(fields[9])
        if per_cpu_second == 0:
            raise BenchmarkError("kvbench could not read the servers' CPU time")
        return Result(p99_ms, 1e6 / per_cpu_second)


@cache
def build() -> Path:
    need("go", "golang-go")
    binary = build_directory() / "kvbench"
    env = os.environ | {"GOCACHE": str(build_directory() / "go-build")}
    source = ROOT / "bench/kvbench"
    subprocess.run(["go", "build", "-o", binary, "."], cwd=source, env=env, check=True)
    return binary


def key(number: int) -> str:
    """A key of kvbench and of `pontoon bench`."""
    return f"kvbench:{number:012}"


def start(session: Session, target: Target, load: Load) -> Process:
    return session.spawn(build(), "-tsv", *load.flags(target))


def run(session: Session, target: Target, load: Load) -> Result:
    return Result.parse(start(session, target, load).output())


def run_together(session: Session, targets: list[Target], load: Load) -> list[Result]:
    """Loads all targets at once, so that a change in the machine's speed hits all."""
    clients = [start(session, target, load) for target in targets]
    return [Result.parse(client.output()) for client in clients]


def cost_ratio(session: Session, base: Target, other: Target, load: Load) -> float:
    """The CPU time of an operation on `other`, as a multiple of that on `base`."""
    first, second = run_together(session, [base, other], load)
    return second.cpu_us / first.cpu_us


def first_answer_ms(node: Node, kind: str, read: str = "", since_ns: int = 0) -> float:
    """From the node's start, or `since_ns`, to the first put, or the get of `read`."""
    since = since_ns or node.started_ns
    probe = Load(kind, "probe", since=since, tikv=node.address, probekey=read)
    times = start(node.session, Target([node.address], []), probe).output()
    return float(times.split()[-1])
