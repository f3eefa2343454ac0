"""Idle nodes, restarts and region splits."""

import signal
import time

from .. import kvbench, report
from ..cluster import Cluster, pontoon
from ..kvbench import Load
from ..process import BenchmarkError
from ..session import Session

TINY_REGIONS = """
coprocessor = { region-max-keys = 10, region-split-keys = 7 }
raftstore.split-region-check-tick-interval = "1s"
"""


def start(session: Session) -> None:
    for count in (1, 3):
        with pontoon(session, count) as cluster:
            kvbench.first_answer_ms(cluster.node, "raw")
            time.sleep(session.scaled(30))
            memory = sum(node.process.memory_mib() for node in cluster.nodes)
            report.figure(f"idle memory of {count} node(s)", memory, "MiB")
    loads = {
        "raw": Load("raw", "load", 16, 40_000_000, batch=250),
        "transactional": Load("txn", "load", 16, 40_000_000, batch=250),
        "64 KiB": Load("raw", "load", 16, 400_000, size=65536, batch=4),
    }
    for name, load in loads.items():
        with pontoon(session) as cluster:
            times = [_kill_under_load(cluster, load, it) for it in session.rounds(4)]
        label = f"restart after SIGKILL to a put, worst of {len(times)}: {name} load"
        report.figure(label, max(times), "ms")


def _kill_under_load(cluster: Cluster, load: Load, turn: int) -> float:
    """The restart has to replay the Raft log from the engine's last flush."""
    client = kvbench.start(cluster.session, cluster.target(), load)
    time.sleep(1 if cluster.session.quick else 4.2 + 0.2 * turn)
    if not client.is_running():
        raise client.failure()
    cluster.node.process.stop(signal.SIGKILL)
    client.stop()
    cluster.node.start()
    return kvbench.first_answer_ms(cluster.node, load.kind)


def regions(session: Session, regions: int) -> None:
    with pontoon(session) as cluster:
        node = cluster.node
        kvbench.run(session, cluster.target(), Load("raw", "load", 1, 1000, batch=250))
        time.sleep(session.scaled(10))
        empty = node.process.memory_mib()
        cluster.run("bench", "regions", regions)
        growth = _idle(cluster, f"after {regions} splits") - empty
        node.process.stop()
        node.start()
        first_read = kvbench.first_answer_ms(node, "raw", kvbench.key(999))
        report.figure("restart to the first read", first_read, "ms")
        _idle(cluster, "after the restart")
        report.figure("memory of a region", growth * 1024 / regions, "KiB")
        report.figure("disk space of a region", node.disk_mib() * 1024 / regions, "KiB")


def _idle(cluster: Cluster, when: str) -> float:
    # By then all regions hibernate, and have reported to the placement driver.
    time.sleep(cluster.session.scaled(30))
    memory = cluster.node.process.memory_mib()
    report.figure(f"memory {when}", memory, "MiB")
    percent = cluster.idle_cpu_percent(cluster.session.scaled(60))
    report.figure(f"idle CPU time {when}", percent, "% of a core")
    return memory


def splits(session: Session) -> None:
    """The same puts twice: only the first time do the regions grow and split."""
    puts = session.scaled(20_000)
    with pontoon(session, 3, config=TINY_REGIONS) as cluster:

        def cpu_seconds() -> list[float]:
            return [node.process.cpu_seconds() for node in cluster.nodes]

        def write() -> None:
            cluster.bench("raw put", clients=16, value_size=1024, keys=puts, ops=puts)

        before = cpu_seconds()
        write()
        count = _final_region_count(cluster)
        between = cpu_seconds()
        write()
        time.sleep(session.scaled(5))
        after = cpu_seconds()
    if count <= puts // 20:
        raise BenchmarkError(f"{puts} puts made only {count} regions")
    for number, (a, b, c) in enumerate(zip(before, between, after), 1):
        label = f"CPU time of one of {count} splits on node {number}"
        report.figure(label, 1000 * ((b - a) - (c - b)) / count, "ms")


def _final_region_count(cluster: Cluster) -> int:
    counts: list[int] = []
    for _ in range(300):
        time.sleep(2)
        counts.append(len(cluster.ctl_json("regions")["regions"]))
        if counts[-6:] == [counts[-1]] * 6:
            return counts[-1]
    raise BenchmarkError("the splits do not end")
