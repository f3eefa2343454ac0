"""The HTTP API: its cost beside client-go, serializable commits and idle watches."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from statistics import median

from .. import kvbench, report
from ..cluster import Cluster, pontoon, wait_until_ready
from ..kvbench import Load, Result
from ..process import BenchmarkError
from ..session import Session

# By operation: both sides' labels, kvbench's kind for the baseline, the ratio's limit.
COMPARISONS = {
    "get": (("get by client-go", "GET"), "txn", 2),
    "put": (("put by client-go", "PUT"), "txn", 2),
    "update": (
        ("/read and /commit, snapshot isolation", "the same, serializable"),
        "httpsi",
        1.1,
    ),
}
KEYS = 100_000
# Operations of one round. Rounds are short, so that few of them meet a flush.
OPS = {"get": 25_600, "put": 12_800, "update": 8000}
# An idle watch gets one checkpoint in this time.
CHECKPOINT_SECONDS = 10

Measurement = Callable[[], float]


def http_api(
    session: Session,
    parts: list[str],
    nodes: int,
    values: str,
    rounds: int,
    watches: int,
) -> None:
    keys, is_json = session.scaled(KEYS), values == "json"
    size = 1000 if is_json else 100
    load = Load("http", "put", 64, keys=keys, size=size, json=is_json)
    print(f"{nodes} node(s), {load.clients} clients, values of {size} bytes ({values})")
    print("client-go commits in one phase. The limits are for one node and 100 bytes.")
    for op, (labels, base_kind, limit) in COMPARISONS.items():
        if op in parts:
            with pontoon(session, nodes) as cluster:
                _fill(cluster, load)
                base = partial(_cpu_us, cluster, replace(load, op=op, kind=base_kind))
                other = partial(_cpu_us, cluster, replace(load, op=op))
                compare(labels, base, other, rounds, limit)
    if "watches" in parts:
        with pontoon(session, nodes) as plain, pontoon(session, nodes) as watched:
            _watches(plain, watched, load, rounds, watches)


def _watches(
    plain: Cluster, watched: Cluster, put: Load, rounds: int, watches: int
) -> None:
    """The baseline never had a watch, so all of the change feed's cost counts.

    Memory is measured before any load, whose freed memory the watches would reuse.
    """

    def memory_kib() -> float:
        return 1024 * sum(node.process.memory_mib() for node in watched.nodes)

    session, before = watched.session, memory_kib()
    hold = Load("http", "hold", streams=watches)
    holder = kvbench.start(session, watched.target(all_addresses=True), hold)
    wait_until_ready(holder)
    idle = watched.idle_cpu_percent(session.scaled(CHECKPOINT_SECONDS))
    each = (memory_kib() - before) / watches
    print(f"\n{watches:,} idle watches")
    report.figure("  memory for each", each, f"KiB; {_verdict(each, 64)}")
    report.figure("  CPU time of the nodes without a load", idle, "% of a core")
    for cluster in (plain, watched):
        _fill(cluster, put)
    base, other = partial(_cpu_us, plain, put), partial(_cpu_us, watched, put)
    compare(("PUT without watches", "PUT with watches"), base, other, rounds, 1.1)
    holder.stop()
    # It fails unless every watch was idle until now and then delivered a write.
    holder.output()


def compare(
    labels: tuple[str, str],
    base: Measurement,
    other: Measurement,
    rounds: int,
    limit: float,
) -> None:
    """Prints both median costs, and the median of the rounds' ratios."""
    # The sides take turns in going first, because a store's costs drift as it grows.
    costs = [
        (other(), base())[::-1] if turn % 2 else (base(), other())
        for turn in range(rounds)
    ]
    print()
    for label, side in zip(labels, zip(*costs)):
        report.figure(label, median(side), "µs of CPU time")
    ratios = sorted(second / first for first, second in costs)
    ratio, spread = median(ratios), f"(rounds: {ratios[0]:.2f} to {ratios[-1]:.2f})"
    report.figure("  ratio", ratio, f"{spread}; {_verdict(ratio, limit)}")


def _verdict(value: float, limit: float) -> str:
    return f"{'within' if value <= limit else 'ABOVE'} the limit of {limit}"


def _fill(cluster: Cluster, load: Load) -> None:
    keys = cluster.session.scaled(KEYS)
    fill = replace(load, kind="txn", op="load", clients=4, ops=keys, batch=100)
    kvbench.run(cluster.session, cluster.target(), replace(fill, settle=True))


def _cpu_us(cluster: Cluster, load: Load) -> float:
    session, target = cluster.session, cluster.target(all_addresses=True)
    sized = replace(load, ops=session.scaled(OPS[load.op]))
    row = kvbench.start(session, target, sized).output()
    if misses := int(row.split()[-1]):
        raise BenchmarkError(f"{misses} gets of kind {load.kind} found no value")
    return Result.parse(row).cpu_us
