"""Starts clusters of Pontoon and of etcd on 127.0.0.1, and talks to their nodes."""

import json
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple
from urllib.request import ProxyHandler, build_opener

from .process import BenchmarkError, Process, Word, wait_until
from .session import Session, need


class Target(NamedTuple):
    """Where a load goes, and the processes whose CPU time counts."""

    addresses: Sequence[str]
    pids: Sequence[int]


def http_get(address: str, path: str) -> str:
    opener = build_opener(ProxyHandler({}))
    with opener.open(f"http://{address}{path}", timeout=30) as response:
        return str(response.read().decode())


def flags(**options: Word) -> list[str]:
    """`value_size=8` becomes `--value-size=8`."""
    return [f"--{name.replace('_', '-')}={value}" for name, value in options.items()]


def wait_until_ready(server: Process) -> None:
    def is_ready() -> bool:
        if not server.is_running():
            raise server.failure()
        return "\nready " in "\n" + server.stdout.read_text()

    wait_until("the server starts", is_ready, 60)


class Node:
    """A server with its data directory. A restart keeps its address."""

    def __init__(
        self, session: Session, address: str, command: Sequence[Word], config: str = ""
    ) -> None:
        self.session, self.address, self.command = session, address, command
        self.directory = session.new_path("data")
        self.config = config
        self.start()

    def start(self) -> None:
        """Returns before the server is ready."""
        options = flags(data_dir=self.directory)
        if self.config:
            file = self.directory.with_suffix(".toml")
            file.write_text(self.config)
            options += flags(config=file)
        self.started_ns = time.time_ns()
        self.process = self.session.spawn(*self.command, *options)

    def restart(self) -> None:
        self.process.stop()
        self.start()
        wait_until_ready(self.process)

    def metrics(self) -> dict[str, float]:
        lines = http_get(self.address, "/metrics").splitlines()
        samples = (line.rsplit(" ", 1) for line in lines if line and line[0] != "#")
        return {name: float(value) for name, value in samples}

    def is_compacting(self) -> bool:
        return self.metrics()["pontoon_engine_running_compactions"] > 0

    def wait_for_compactions(self) -> None:
        """Returns after three seconds without one."""
        quiet = 0
        for _ in range(1800):
            time.sleep(0.1 if self.session.quick else 1)
            quiet = 0 if self.is_compacting() else quiet + 1
            if quiet == 3:
                return
        raise BenchmarkError("the compactions do not end")

    def disk_mib(self, *patterns: str) -> float:
        """The space of all files, or of those that match."""
        blocks = 0
        for pattern in patterns or ["*"]:
            for path in self.directory.rglob(pattern):
                # Compactions delete files meanwhile.
                with suppress(FileNotFoundError):
                    blocks += path.stat().st_blocks
        return blocks / 2048


@dataclass
class Cluster:
    """Its commands go to the first node."""

    session: Session
    binary: Path
    nodes: list[Node]
    client_flags: Sequence[str] = ()

    @property
    def node(self) -> Node:
        return self.nodes[0]

    def target(self, all_addresses: bool = False) -> Target:
        entries = self.nodes if all_addresses else [self.node]
        pids = [node.process.pid for node in self.nodes]
        return Target([node.address for node in entries], pids)

    def cpu_seconds(self) -> float:
        return sum(node.process.cpu_seconds() for node in self.nodes)

    def idle_cpu_percent(self, seconds: int) -> float:
        before = self.cpu_seconds()
        time.sleep(seconds)
        return 100 * (self.cpu_seconds() - before) / seconds

    def command(self, *words: Word) -> list[Word]:
        return [self.binary, *words, "--addr", self.node.address, *self.client_flags]

    def spawn(self, *words: Word) -> Process:
        return self.session.spawn(*self.command(*words))

    def run(self, *words: Word) -> str:
        return self.spawn(*words).output()

    def ctl(self, *words: Word) -> str:
        return self.run("ctl", "--timeout=600", *words)

    def ctl_json(self, *words: Word) -> Any:
        return json.loads(self.ctl("--json", *words))

    def start_bench(self, workload: str, **options: Word) -> Process:
        """`pontoon bench`, with a workload such as "raw put"."""
        return self.spawn("bench", *workload.split(), "--json", *flags(**options))

    def bench(self, workload: str, **options: Word) -> "BenchResult":
        return BenchResult.parse(self.start_bench(workload, **options).output())

    def has_three_voters(self) -> bool:
        with suppress(BenchmarkError):
            regions = self.ctl_json("regions")["regions"]
            roles = [[bool(p.get("is_learner")) for p in r["peers"]] for r in regions]
            return bool(roles) and all(role == [False] * 3 for role in roles)
        return False

    def remove(self) -> None:
        # SIGTERM, because an instrumented binary writes its profile on exit.
        for node in self.nodes:
            node.process.stop()
            shutil.rmtree(node.directory)


class BenchResult(NamedTuple):
    """A report of `pontoon bench`. Latencies are those of its slowest kind of call."""

    operations: int
    seconds: float
    per_second: float
    p50_ms: float
    p99_ms: float
    max_ms: float

    @staticmethod
    def parse(text: str) -> "BenchResult":
        report = json.loads(text)
        fields = report | max(report["latencies"], key=lambda calls: calls["p99_ms"])
        return BenchResult(*(fields[name] for name in BenchResult._fields))


@contextmanager
def pontoon(
    session: Session,
    count: int = 1,
    *server_flags: str,
    config: str = "",
    binary: Path | None = None,
) -> Iterator[Cluster]:
    """A new cluster in which every region has its replicas."""
    cluster = Cluster(session, binary or session.binary, [])
    for _ in range(count):
        address = session.free_address()
        join = flags(join=cluster.node.address) if cluster.nodes else []
        words = ["start", "--listen", address, *join, *server_flags]
        cluster.nodes.append(Node(session, address, [cluster.binary, *words], config))
        wait_until_ready(cluster.nodes[-1].process)
    if count > 1:
        wait_until("every region has three voters", cluster.has_three_voters, 600)
    yield cluster
    cluster.remove()


@contextmanager
def etcd(session: Session, count: int) -> Iterator[Cluster]:
    """A new cluster with etcd's defaults, which sync every write."""
    need("etcd", "etcd-server")
    cluster = Cluster(session, Path("etcd"), [])
    peers = [f"http://{session.free_address()}" for _ in range(count)]
    for name, peer in enumerate(peers):
        address = session.free_address()
        options = flags(
            name=name,
            logger="zap",
            log_level="error",
            listen_client_urls=f"http://{address}",
            advertise_client_urls=f"http://{address}",
            listen_peer_urls=peer,
            initial_advertise_peer_urls=peer,
            initial_cluster=",".join(f"{i}={url}" for i, url in enumerate(peers)),
        )
        cluster.nodes.append(Node(session, address, [cluster.binary, *options]))

    def is_healthy() -> bool:
        for node in cluster.nodes:
            if not node.process.is_running():
                raise node.process.failure()
        with suppress(OSError):
            return all(
                '"true"' in http_get(n.address, "/health") for n in cluster.nodes
            )
        return False

    wait_until("etcd starts", is_healthy, 60)
    yield cluster
    cluster.remove()
