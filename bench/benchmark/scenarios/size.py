"""How the cost of a call grows with the data.

A small store runs beside the large one. Both get the same calls in turns of two
seconds, so that other load on the machine cancels out of the ratio.
"""

import random
import time
from dataclasses import dataclass, field
from statistics import mean, median

from .. import kvbench, report
from ..cluster import BenchResult, Cluster, pontoon
from ..process import Word
from ..session import Session

# A key of 20 bytes and a value of 100.
ROW_BYTES = 120
# An empty store keeps up to this much in its logs.
LOGS_MIB = 200

CALLS = {
    "raw get": "raw get",
    "raw scan 100": "raw scan",
    "raw scan 10000": "raw scan --scan-length=10000",
    "raw put": "raw put",
    "txn get": "txn read-only --keys-per-txn=1",
    "txn scan 100": "txn scan",
    "txn put": "txn update --keys-per-txn=1",
}


@dataclass
class Store:
    cluster: Cluster
    keys: int

    def bench(self, workload: str, **options: Word) -> BenchResult:
        return self.cluster.bench(workload, **({"keys": self.keys} | options))

    def turn(self, call: str) -> list[float]:
        """The number of calls, the server's CPU seconds, and its reads of files."""
        server = self.cluster.node.process
        cpu, reads = server.cpu_seconds(), server.read_calls()
        duration = "200ms" if self.cluster.session.quick else "2s"
        calls = self.bench(CALLS[call], duration=duration, seed=_seed()).operations
        return [calls, server.cpu_seconds() - cpu, server.read_calls() - reads]

    def fill_cache(self, kind: str) -> None:
        """Reads each row four times on average."""
        scans = self.keys // 2500 + 1
        self.bench(f"{kind} scan", clients=4, scan_length=10_000, ops=scans)

    def note(self, label: str, value: float, unit: str) -> None:
        report.figure(f"{self.keys:,} keys: {label}", value, unit)


@dataclass
class Table:
    """Printed at the end, below the single figures."""

    rows: list[tuple[str, list[float]]] = field(default_factory=list)

    def compare(self, small: Store, large: Store, cached: str, *calls: str) -> None:
        for call in calls:
            rounds = small.cluster.session.rounds(3)
            turns = [small.turn(call) + large.turn(call) for _ in rounds]
            base_count, base_cpu, _, count, cpu, reads = map(mean, zip(*turns))
            cost, base = 1e6 * cpu / count, 1e6 * base_cpu / base_count
            label = f"{large.keys:,} keys, {cached}: {call}"
            self.rows.append((label, [reads / count, cost, base, cost / base]))

    def show(self, small_keys: int) -> None:
        report.heading("a call", "file reads", "CPU µs", f"at {small_keys:,}", "ratio")
        for label, cells in self.rows:
            report.row(label, *cells)


def size(session: Session, keys: list[int]) -> None:
    table, sizes = Table(), keys[1:] or keys
    for count in sizes:
        for kind, measure in (("raw", _raw), ("txn", _txn)):
            with pontoon(session) as first, pontoon(session) as second:
                small, large = Store(first, keys[0]), Store(second, count)
                small.bench(f"{kind} load")
                _load_in_tenths(large, kind)
                measure(table, small, large, count == sizes[-1])
    table.show(keys[0])


def history(session: Session, keys: int) -> None:
    table = Table()
    with pontoon(session) as first, pontoon(session) as second:
        small, large = Store(first, session.scaled(100_000)), Store(second, keys)
        small.bench("txn load")
        for version in range(1, 11):
            large.bench("txn load", seed=version)
        second.node.wait_for_compactions()
        large.note("disk space of ten versions", second.node.disk_mib(), "MiB")
        large.fill_cache("txn")
        table.compare(
            small, large, "ten versions", "txn get", "txn scan 100", "txn put"
        )
    table.show(small.keys)


def _raw(table: Table, small: Store, large: Store, is_largest: bool) -> None:
    node = large.cluster.node
    node.restart()
    large.cluster.run("shell", "-e", f"get {kvbench.key(7)}")
    large.note(
        "restart to the first read", (time.time_ns() - node.started_ns) / 1e6, "ms"
    )
    # A minute at ten million keys.
    seconds = large.keys * 60 // 10_000_000 + 1
    large.bench("raw get", duration=f"{seconds}s", seed=0)
    table.compare(small, large, f"warmed for {seconds} s", "raw get")
    large.fill_cache("raw")
    table.compare(small, large, "cached", "raw get", "raw scan 100", "raw scan 10000")
    if is_largest:
        _with_small_cache(table, small, large, "raw get", "raw scan 100")
        large.fill_cache("raw")
    table.compare(small, large, "cached", "raw put")
    if is_largest:
        _puts_during_compactions(large)
        _delete_all(large)


def _txn(table: Table, small: Store, large: Store, is_largest: bool) -> None:
    large.fill_cache("txn")
    table.compare(small, large, "cached", "txn get", "txn scan 100")
    if is_largest:
        _with_small_cache(table, small, large, "txn get")
        large.fill_cache("txn")
    table.compare(small, large, "cached", "txn put")


def _load_in_tenths(store: Store, kind: str) -> None:
    load, tenth, node = f"{kind} load", store.keys // 10, store.cluster.node
    first = store.bench(load, keys=tenth).per_second
    store.bench(load, first_key=tenth, keys=store.keys - tenth)
    last = store.bench(load, first_key=store.keys - tenth).per_second
    store.note(f"speed of the last tenth of the {load}", last / first, "of the first")
    node.wait_for_compactions()
    data = f"MiB for {store.keys * ROW_BYTES >> 20} MiB of rows"
    store.note(f"disk space after the {load}", node.disk_mib(), data)


def _with_small_cache(table: Table, small: Store, large: Store, *calls: str) -> None:
    node, mib = large.cluster.node, (large.keys * ROW_BYTES // 10 >> 20) + 1
    node.config = f"storage.block-cache-mib = {mib}"
    node.restart()
    for _ in range(2):
        large.turn(calls[0])
    table.compare(small, large, "a tenth cached", *calls)
    node.config = ""
    node.restart()


def _puts_during_compactions(store: Store) -> None:
    """Puts, a second at a time, until a compaction has covered ten such seconds."""
    node, peak = store.cluster.node, 0.0
    calm: list[float] = []
    busy: list[float] = []
    deadline = time.monotonic() + store.cluster.session.scaled(90)
    while len(busy) < 10 and time.monotonic() < deadline:
        was_compacting = node.is_compacting()
        p99 = store.bench("raw put", duration="1s", seed=_seed()).p99_ms
        if node.is_compacting() == was_compacting:
            (busy if was_compacting else calm).append(p99)
        peak = max(peak, node.disk_mib())
    if calm and busy:
        ratio = median(busy) / median(calm)
        store.note("p99 of puts during a compaction", ratio, "of the usual")
    store.note("peak disk space under random puts", peak, "MiB")


def _delete_all(store: Store) -> None:
    """Waits for the space, because these compactions have pauses between them."""
    node, began = store.cluster.node, time.monotonic()
    store.cluster.run("shell", "-e", "delete-range kvbench: kvbench;")
    while node.disk_mib() > LOGS_MIB and time.monotonic() - began < 300:
        time.sleep(1)
    unit = f"MiB after {time.monotonic() - began:.0f} s"
    store.note("disk space once all are deleted", node.disk_mib(), unit)


def _seed() -> int:
    return random.randrange(1 << 32)
