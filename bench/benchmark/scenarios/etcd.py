"""etcd's API beside the `etcd` on the PATH, through etcd's own client."""

import time
from dataclasses import replace
from statistics import median

from .. import kvbench, report
from ..cluster import Cluster, Target, etcd, pontoon
from ..kvbench import Load
from ..process import BenchmarkError
from ..session import Session

KEYS = 10_000
PUT = Load("etcd", "put", 64, 40_000, KEYS, size=256)


def etcd_api(session: Session, parts: list[str]) -> None:
    for part in parts:
        if part == "large":
            _large_store(session)
            continue
        count = 3 if part == "3" else 1
        with etcd(session, count) as theirs, pontoon(session, count) as ours:
            version = session.spawn("etcd", "--version").output().splitlines()[0]
            title = f"{count} node(s), CPU µs; {version}"
            for cluster in (theirs, ours):
                _cost(cluster, replace(PUT, op="load", clients=4, ops=KEYS, batch=100))
            (_idle_watches if part == "idle" else _calls)(title, theirs, ours)


def _cost(cluster: Cluster, load: Load) -> float:
    """The clients spread their calls over all nodes."""
    return kvbench.run(cluster.session, cluster.target(all_addresses=True), load).cpu_us


def _medians(session: Session, *runs: tuple[Cluster, Load]) -> list[float]:
    """Of three rounds, in which the runs take turns."""
    rounds = [[_cost(*run) for run in runs] for _ in session.rounds(3)]
    return [median(costs) for costs in zip(*rounds)]


def _calls(title: str, theirs: Cluster, ours: Cluster) -> None:
    session = ours.session
    put = replace(PUT, ops=session.scaled(PUT.ops if len(ours.nodes) == 1 else 20_000))
    watch = replace(put, op="watch", clients=4, ops=put.ops // 20, streams=100)
    report.heading(title, "Pontoon", "etcd", "ratio")
    for label, load in (
        ("put of 256 bytes, 64 clients", put),
        ("linearizable get, 64 clients", replace(put, op="get")),
        ("watch event, 100 streams", watch),
    ):
        other, this = _medians(session, (theirs, load), (ours, load))
        report.row(label, this, other, this / other)


def _idle_watches(title: str, theirs: Cluster, ours: Cluster) -> None:
    session, streams = ours.session, ours.session.scaled(4000)
    report.heading(title, "no streams", f"{streams} idle", "ratio", "etcd, none")
    # A single client shows the cost of each commit, which 64 clients share.
    for clients, ops in ((1, 2000), (64, 20_000)):
        put = replace(PUT, clients=clients, ops=session.scaled(ops))
        # etcd's turn also gives Pontoon the time to close its streams.
        runs = (ours, put), (ours, replace(put, streams=streams)), (theirs, put)
        alone, watched, other = _medians(session, *runs)
        report.row(f"put, {clients} client(s)", alone, watched, watched / alone, other)


def _large_store(session: Session) -> None:
    mib = session.scaled(2048)
    load = Load("etcd", "load", 4, mib * 256, size=4096, batch=64, random=True)
    report.heading(f"3 nodes with {mib} MiB of values and 512 MiB of memory each")
    quota = 'etcd.quota = "4GiB"'
    with pontoon(session, 3, "--memory-limit=512MiB", config=quota) as cluster:
        _cost(cluster, load)
        began = time.time_ns()
        kvbench.first_answer_ms(cluster.node, "raw")
        raw_ms = kvbench.first_answer_ms(cluster.node, "raw", "probe", began)
        report.figure("a raw put and get, each by a new client", raw_ms, "ms")

        leaders = (it for it in cluster.nodes if it.metrics()["etcd_server_is_leader"])
        if not (leader := next(leaders, None)):
            raise BenchmarkError("no node leads the placement driver")
        peaks = [leader.process.peak_memory_mib()]
        target = Target([it.address for it in cluster.nodes], [leader.process.pid])
        pause = kvbench.start(session, target, Load("raw", "failover")).output()
        report.figure("pause of timestamps at SIGKILL of the leader", int(pause), "ms")

        leader.process.stop()
        leader.start()
        restart_ms = kvbench.first_answer_ms(leader, "etcd", kvbench.key(load.ops - 1))
        report.figure("restart of that node to its first etcd get", restart_ms, "ms")
        peaks += [node.process.peak_memory_mib() for node in cluster.nodes]
        report.figure("peak memory of any node", max(peaks), "MiB")
