"""The same workloads on this build, and on another build or a TiKV.

A figure is the CPU time of all servers for one operation, with the flushes and
compactions that follow. Both clusters work at the same time, because the machine's
speed varies more than the programs do.
"""

import json
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from statistics import geometric_mean

from .. import kvbench, report
from ..cluster import Target, http_get, pontoon
from ..kvbench import Load, Result
from ..process import BenchmarkError
from ..session import Session

# Loads by title. The first fills an empty cluster.
Workloads = dict[str, Load]


def standard_workloads(session: Session, nodes: int, keys: int) -> list[Workloads]:
    """Transactions and raw calls, which cannot share a cluster of API version 1."""

    def load(kind: str, op: str, clients: int, ops: int) -> Load:
        # Every node has the work of a write.
        ops = session.scaled(ops if op == "get" else ops // nodes)
        prefix = "bench-z:" if kind == "raw" else "bench-t:"
        return Load(kind, op, clients, ops, keys, prefix=prefix, settle=True)

    def fill(kind: str) -> Load:
        return replace(load(kind, "load", 8, 0), ops=keys, batch=250)

    large = replace(load("raw", "put", 16, 4000), size=65536, keys=1000 // nodes)
    txn = {
        "transactional load, a row in batches of 250": fill("txn"),
        "transaction that reads a key": load("txn", "get", 64, 24_000),
        "transaction that writes a key, one phase": load("txn", "put", 64, 12_000),
        "the same, one client": load("txn", "put", 1, 1500),
        "the same, 64 clients, two phases": load("txn2pc", "put", 64, 8000),
    }
    raw = {
        "raw load, a row in batches of 250": fill("raw"),
        "raw get": load("raw", "get", 64, 48_000),
        "raw put": load("raw", "put", 64, 32_000),
        "raw put, one client": load("raw", "put", 1, 2000),
        "raw put of 64 KiB, 16 clients, overwriting": replace(
            large, prefix="bench-zz:"
        ),
    }
    # Transactions come first: their client cannot decode raw split keys.
    return [txn, raw]


def large_workloads(keys: int) -> Workloads:
    put = Load("raw", "put", 16, keys, keys, 65536, prefix="bench-z:", settle=True)
    return {
        "load of 64 KiB": replace(put, op="load", clients=8, batch=4),
        # This only brings the dead values to their steady proportion.
        "put of 64 KiB, first overwriting": replace(put, ops=keys // 2),
        "put of 64 KiB, steady overwriting": put,
        "get of 64 KiB": replace(put, op="get"),
    }


@dataclass
class Comparison:
    session: Session
    # By title, the results of the other cluster and of this one in each round.
    results: dict[str, list[list[Result]]] = field(
        default_factory=lambda: defaultdict(list)
    )

    def run_round(self, targets: list[Target], loads: Workloads, turn: int) -> None:
        """The clusters take turns at being first."""
        step = -1 if turn % 2 else 1
        for title, load in loads.items():
            results = kvbench.run_together(self.session, targets[::step], load)
            self.results[title].append(results[::step])

    def show(self, title: str, other: str) -> None:
        for name, unit in (("cpu_us", "server CPU µs"), ("p99_ms", "p99 ms")):
            report.heading(f"{title}: {unit}", other, "this", "ratio (95 %)")
            for workload, rounds in self.results.items():
                pairs = [[getattr(result, name) for result in it] for it in rounds]
                ratio = report.ratio_with_interval([b / a for a, b in pairs])
                report.row(workload, *map(geometric_mean, zip(*pairs)), ratio)


def against(
    session: Session,
    program: Path,
    parts: list[str],
    rounds: int | None,
    keys: int,
    nodes: int,
) -> None:
    for part in parts:
        if part == "large":
            count, turns, rows = nodes, rounds or 3, session.scaled(16_000)
            groups = [large_workloads(rows)]
        else:
            count, turns, rows = int(part), rounds or 12, keys // int(part)
            groups = standard_workloads(session, count, rows)
        comparison = Comparison(session)
        for loads in groups:
            # New clusters in each round: a process keeps its luck with memory and leaders.
            for turn in range(turns):
                step = -1 if turn % 2 else 1
                with ExitStack() as stack:
                    targets = [
                        stack.enter_context(pontoon(session, count, binary=it)).target()
                        for it in [program, session.binary][::step]
                    ]
                    comparison.run_round(targets[::step], loads, turn)
        comparison.show(f"{count} node(s), {rows} keys, {turns} rounds", "other")


def tikv(session: Session, address: str, pids: str, rounds: int, keys: int) -> None:
    other = Target([address], [int(pid) for pid in pids.split(",")])
    for pid in other.pids:
        if not Path(f"/proc/{pid}").exists():
            raise BenchmarkError(f"there is no process {pid} on this machine")
    try:
        stores = json.loads(http_get(address, "/pd/api/v1/stores"))["count"]
    except (OSError, ValueError, KeyError) as error:
        raise BenchmarkError(f"{address} does not list PD's stores: {error}") from error
    if stores not in (1, 3):
        raise BenchmarkError(f"{address} has {stores} stores; 1 or 3 can be compared")
    comparison = Comparison(session)
    for loads in standard_workloads(session, stores, keys // stores):
        # TiKV keeps running, so both clusters are filled only once.
        later = {title: load for title, load in loads.items() if load.op != "load"}
        with pontoon(session, stores) as this:
            for turn in range(rounds):
                comparison.run_round(
                    [other, this.target()], later if turn else loads, turn
                )
    comparison.show(f"{stores} node(s), {keys // stores} keys, {rounds} rounds", "TiKV")
