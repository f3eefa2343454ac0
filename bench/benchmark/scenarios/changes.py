"""The change feed and continuous backup on three nodes."""

import time

from .. import kvbench, report
from ..cluster import Cluster, pontoon
from ..kvbench import Load
from ..process import BenchmarkError, wait_until
from ..session import Session


def changes(session: Session, parts: list[str]) -> None:
    for part in parts:
        with pontoon(session, 3) as cluster:
            # kvbench's subscriber follows neither leader transfers nor merges.
            for limit in ("leader-schedule-limit", "merge-schedule-limit"):
                cluster.ctl("set", limit, 0)
            PARTS[part](session, cluster)


def _subscribe(cluster: Cluster, seconds: int, writers: int) -> list[float]:
    """The p99 of the delay and of the lag in ms, and the nodes' percent of a core."""
    load = Load(
        "txn", "listen", 1, 3 if cluster.session.quick else seconds, streams=writers
    )
    client = kvbench.start(cluster.session, cluster.target(all_addresses=True), load)
    return [float(it) for it in client.output().splitlines()[-1].split()]


def _delay(_: Session, cluster: Cluster) -> None:
    delay, lag, _cpu = _subscribe(cluster, 15, 8)
    report.figure("from a commit's response to its event, p99", delay, "ms")
    report.figure("lag of the resolved timestamp with 8 writers, p99", lag, "ms")


def _puts(session: Session, plain: Cluster) -> None:
    """Two clusters get the same puts at once, and take turns at having a subscriber."""
    load = Load("txn", "put", 64, session.scaled(40_000))
    watches, backups, ages = [], [], []
    with pontoon(session, 3) as followed:
        nodes = plain.nodes + followed.nodes

        def ratio() -> float:
            return kvbench.cost_ratio(session, plain.target(), followed.target(), load)

        def is_unsubscribed() -> bool:
            return not any(it.metrics()["pontoon_change_listeners"] for it in nodes)

        ratio()
        for _ in session.rounds(6):
            watch = followed.spawn("watch")
            watches.append(ratio())
            if not watch.is_running():
                raise watch.failure()
            watch.stop()
            wait_until("the watch ends", is_unsubscribed, 120)
            followed.ctl("backup", "schedule", "--to", session.new_path("backups"))
            backups.append(ratio())
            ages.append(followed.ctl_json("backup", "schedule")["log"]["lag_seconds"])
            followed.ctl("backup", "schedule", "--stop")
            wait_until("the continuous backup ends", is_unsubscribed, 120)
            plain, followed = followed, plain
    report.overhead("more CPU time for a put, with a watch of all keys", watches)
    report.overhead("more CPU time for a put, with continuous backup", backups)
    report.figure("age of the newest restorable point, at most", max(ages), "s")


def _catch_up(session: Session, cluster: Cluster) -> None:
    rows = session.scaled(1_000_000)
    load = Load("txn", "load", 4, rows, batch=250)
    kvbench.run(session, cluster.target(all_addresses=True), load)
    # The flushes and compactions of the load must not count.
    time.sleep(session.scaled(10))
    before = cluster.cpu_seconds()
    events = cluster.run("watch", "--from=0", "--until=now").count("\n  put")
    seconds = cluster.cpu_seconds() - before
    if events != rows:
        raise BenchmarkError(f"the watch received {events} of {rows} changes")
    report.figure("changes that a catch-up reads in a CPU second", rows / seconds)


def _idle(session: Session, cluster: Cluster) -> None:
    regions = session.scaled(10_000)
    cluster.run("bench", "regions", regions)
    # By then all regions hibernate, and have reported to the placement driver.
    time.sleep(session.scaled(30))
    alone = cluster.idle_cpu_percent(session.scaled(20))
    _, lag, percent = _subscribe(cluster, 20, 0)
    report.figure(f"lag with {regions} idle regions, p99", lag, "ms")
    report.figure("their subscriber, on all nodes", percent - alone, "% of a core")


PARTS = {"delay": _delay, "puts": _puts, "catch-up": _catch_up, "idle": _idle}
