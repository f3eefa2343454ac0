"""Overwritten data: large values, and the garbage collection of old versions."""

import time

from .. import report
from ..cluster import BenchResult, Cluster, pontoon
from ..session import Session

UPDATES_PER_SECOND = 20_000
GC_THREAD = "gc"


def values(session: Session) -> None:
    """Loads a GiB in values of each size, and overwrites it three times at random."""
    columns = "put CPU ms", "get CPU ms", "put MiB/s", "put p99 ms", "files / data"
    report.heading("value; CPU time is for a MiB", *columns)
    for kib in (64, 1024, 4096, 8100):
        keys = session.scaled((1 << 20) // kib)
        mib = keys * kib / 1024
        rows = {"keys": keys, "value_size": kib * 1024, "clients": 16}
        with pontoon(session) as cluster:
            cluster.bench("raw load", batch=1, **rows)
            cluster.node.wait_for_compactions()
            before, peak = cluster.cpu_seconds(), 0.0
            client = cluster.start_bench("raw put", ops=3 * keys, **rows)
            while client.is_running():
                peak = max(peak, cluster.node.disk_mib("*.sst", "*.blob"))
                time.sleep(0.2)
            puts = BenchResult.parse(client.output())
            cluster.node.wait_for_compactions()
            between = cluster.cpu_seconds()
            cluster.bench("raw get", ops=keys, **rows)
            get_ms = 1000 * (cluster.cpu_seconds() - between) / mib
        put_ms, speed = 1000 * (between - before) / (3 * mib), 3 * mib / puts.seconds
        report.row(f"{kib} KiB", put_ms, get_ms, speed, puts.p99_ms, peak / mib)


def gc(session: Session, seconds: int, keys: int, retention: int) -> None:
    """If the columns keep growing, garbage collection is falling behind."""
    config = f'gc = {{ life-time = "{retention}s", poll-interval = "2s" }}'
    interval = max(seconds // 20, session.scaled(15))
    columns = "updates", "disk MiB", "get CPU µs", "scan CPU µs", "GC CPU s"
    report.heading(f"{keys:,} keys, retention of {retention} s", *columns)
    with pontoon(session, config=config) as cluster:
        began = time.monotonic()
        while time.monotonic() - began < seconds:
            updates = _update(cluster, keys, interval)
            _gc_row(cluster, keys, f"after {time.monotonic() - began:.0f} s", updates)
        time.sleep(2 * retention)
        _gc_row(cluster, keys, "idle", 0)


def _update(cluster: Cluster, keys: int, seconds: int) -> int:
    end, updates = time.monotonic() + seconds, 0
    while (began := time.monotonic()) < end:
        cluster.bench("txn load", keys=keys, clients=8)
        updates += keys
        time.sleep(max(began + keys / UPDATES_PER_SECOND - time.monotonic(), 0))
    return updates


def _gc_row(cluster: Cluster, keys: int, label: str, updates: int) -> None:
    costs = []
    for workload, calls in (("read-only --keys-per-txn=1", 10_000), ("scan", 2000)):
        before, ops = cluster.cpu_seconds(), cluster.session.scaled(calls)
        cluster.bench(f"txn {workload}", keys=keys, clients=8, ops=ops)
        costs.append(1e6 * (cluster.cpu_seconds() - before) / ops)
    threads = cluster.node.process.threads().values()
    collector = [seconds for name, seconds in threads if name == GC_THREAD]
    gc_cpu = sum(collector) if collector else "no thread"
    report.row(label, updates, cluster.node.disk_mib(), *costs, gc_cpu)
