"""How many cores a node can use, estimated on any machine.

A thread that does a fraction S of a node's work, or a lock that is held for that
fraction, limits the node to 1/S cores. The network threads are a pool and limit nothing.
"""

import re
from typing import NamedTuple

from .. import kvbench, report
from ..cluster import Cluster, Node, pontoon
from ..kvbench import Load
from ..session import Session

KEYS_PER_REGION = 1000
NETWORK_THREAD = "edge"
LOCK_METRIC = re.compile(r'pontoon_lock_held_seconds_total\{\w+="([^"]*)"')


class Consumer(NamedTuple):
    # "network", "thread" or "lock"
    kind: str
    name: str
    id: str


def cores(session: Session, nodes: list[int], cores: int, ops: int) -> None:
    title = f"--cores {cores}: the busiest, % of CPU time"
    report.heading(title, "network", "thread", "lock", "max. cores", "which")
    config = f"cores = {cores}"
    keys = KEYS_PER_REGION * (4 if session.quick else 64)
    for count in nodes:
        for kind in ("raw", "txn"):
            with pontoon(session, count, "--time-locks", config=config) as cluster:
                _fill(cluster, kind, keys)
                for op in ("put", "get"):
                    _measure(cluster, Load(kind, op, 256, ops, keys, conns=32))


def _fill(cluster: Cluster, kind: str, keys: int) -> None:
    load = Load(kind, "load", 4, keys, batch=250)
    kvbench.run(cluster.session, cluster.target(), load)
    encoding = ["--txn"] if kind == "txn" else []
    # Region 2 keeps its id, and the keys after each new split key.
    for first in range(KEYS_PER_REGION, keys, KEYS_PER_REGION):
        cluster.ctl("split", 2, kvbench.key(first), *encoding)


def _measure(cluster: Cluster, load: Load) -> None:
    before = [_seconds(node) for node in cluster.nodes]
    kvbench.run(cluster.session, cluster.target(), load)
    spent = [
        {it: seconds - old.get(it, 0) for it, seconds in _seconds(node).items()}
        for node, old in zip(cluster.nodes, before)
    ]
    label = f"{load.kind} {load.op}, {len(cluster.nodes)} node(s)"
    report.row(label, *bottlenecks(spent))


def bottlenecks(
    nodes: list[dict[Consumer, float]],
) -> tuple[float, float, float, float, str]:
    """The cells of a row, for the node that works most."""

    def cpu_seconds(spent: dict[Consumer, float]) -> float:
        return sum(seconds for it, seconds in spent.items() if it.kind != "lock")

    spent = max(nodes, key=cpu_seconds)
    percents = [(100 * s / cpu_seconds(spent), it) for it, s in spent.items()]
    (network, _), (thread, thread_name), (lock, lock_name) = (
        max(((p, it.name) for p, it in percents if it.kind == kind), default=(0.0, "-"))
        for kind in ("network", "thread", "lock")
    )
    return network, thread, lock, 100 / max(thread, lock), f"{thread_name}, {lock_name}"


def _seconds(node: Node) -> dict[Consumer, float]:
    found = {}
    for thread, (name, seconds) in node.process.threads().items():
        kind = "network" if name == NETWORK_THREAD else "thread"
        found[Consumer(kind, name, thread)] = seconds
    for series, seconds in node.metrics().items():
        if match := LOCK_METRIC.match(series):
            found[Consumer("lock", match[1], series)] = seconds
    return found
