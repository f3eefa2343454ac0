"""Import, export, backup and restore."""

import base64
import filecmp
import random
import shutil
import time
from pathlib import Path
from typing import NamedTuple

from .. import report
from ..cluster import BenchResult, Cluster, pontoon
from ..process import BenchmarkError, Word
from ..session import Session, need

CSV_VALUE_BYTES = 84
BACKUP_VALUE_BYTES = 1000


class Usage(NamedTuple):
    seconds: float
    node_cpu: float
    command_cpu: float
    # The node's peak above its idle memory.
    node_mib: float
    command_mib: float
    output: str


def _measure(cluster: Cluster, *words: Word) -> Usage:
    """The node's CPU time counts until its compactions have ended."""
    # The peak memory of a direct child would include this interpreter's.
    need("time", "time")
    node, file = cluster.node, cluster.session.new_path("usage")
    node.wait_for_compactions()
    cpu, idle_mib = cluster.cpu_seconds(), node.process.memory_mib()
    node.process.reset_peak_memory()
    timed = ("time", "-o", file, "-f", "%U %S %M", *cluster.command(*words))
    began, command = time.monotonic(), cluster.session.spawn(*timed)
    output = command.output() + command.stderr.read_text()
    seconds = time.monotonic() - began
    node.wait_for_compactions()
    user, system, kib = map(float, file.read_text().split())
    cpu, mib = cluster.cpu_seconds() - cpu, node.process.peak_memory_mib() - idle_mib
    return Usage(seconds, cpu, user + system, mib, kib / 1024, output)


def write_csv(file: Path, rows: int, is_sorted: bool) -> None:
    """Values are slices of 8 MB of random text, so they hardly compress."""
    text = base64.b64encode(random.randbytes(6_000_000)).decode()
    # A prime step visits each number once, unless it divides the count.
    step = 1 if is_sorted else 6_180_341 if rows % 6_180_341 else 1_000_003
    with file.open("w") as csv:
        csv.write("key,value\n")
        for row in range(rows):
            at = random.randrange(len(text) - CSV_VALUE_BYTES)
            csv.write(
                f"user:{row * step % rows:011},{text[at : at + CSV_VALUE_BYTES]}\n"
            )


def import_export(session: Session, rows: int) -> None:
    columns = "rows/CPU s", "node CPU s", "tool CPU s", "seconds", "tool MiB"
    report.heading(f"{rows:,} rows of 100 bytes", *columns)
    source, copy = session.new_path("in.csv"), session.new_path("out.csv")
    steps = {
        "import": [f"--temp-dir={session.directory}", f"{source}"],
        "export": [f"{copy}"],
    }
    for order in ("sorted", "unsorted"):
        write_csv(source, rows, order == "sorted")
        for kind in ("raw", "txn"):
            with pontoon(session) as cluster:
                for verb, words in steps.items():
                    used = _measure(cluster, verb, f"--{kind}", *words)
                    if f"\n{rows} row" not in f"\n{used.output}":
                        raise BenchmarkError(f"expected {rows} rows: {used.output}")
                    cpu = used.node_cpu, used.command_cpu
                    label = f"{verb} {kind}, {order} file"
                    report.row(
                        label, rows / sum(cpu), *cpu, used.seconds, used.command_mib
                    )
            if order == "sorted" and not filecmp.cmp(source, copy, shallow=False):
                raise BenchmarkError("the export differs from the imported file")
            copy.unlink()


def backup(session: Session, mib: int) -> None:
    def measure(cluster: Cluster, kind: str, verb: str, *words: Word) -> None:
        used = _measure(cluster, "ctl", verb, *words)
        speed, gib = mib * 1.048576 / used.seconds, mib / 1024
        cpu = used.node_cpu / gib, used.command_cpu / gib
        report.row(f"{verb}, {kind}", speed, *cpu, used.node_mib, used.command_mib)

    keys, latencies = (mib << 20) // BACKUP_VALUE_BYTES, {}
    columns = "MB/s", "node CPU s", "tool CPU s", "node + MiB", "tool MiB"
    report.heading(f"{mib} MiB; CPU time is for a GiB", *columns)
    for kind in ("raw", "txn"):
        destination = session.new_path("backup")
        with pontoon(session) as source:
            source.bench(
                f"{kind} load", keys=keys, value_size=BACKUP_VALUE_BYTES, clients=4
            )
            source.node.wait_for_compactions()
            # The memory of the load must not count as idle memory.
            source.node.restart()
            measure(source, kind, "backup", "--to", destination)
            if kind == "raw":
                source.node.restart()
                for words in ("", "backup", "backup --limit 30"):
                    latencies[words or "no backup"] = _client_p99(source, keys, words)
        with pontoon(session) as restored:
            measure(restored, kind, "restore", "--from", destination)
        shutil.rmtree(destination)
    report.heading("16 clients that put and get, during", "p99 ms", "ratio")
    for label, p99 in latencies.items():
        report.row(label, p99, p99 / latencies["no backup"])


def _client_p99(cluster: Cluster, keys: int, backup_command: str) -> float:
    """Backups follow each other for as long as the clients run."""
    backups = cluster.session.new_path("backups")
    backups.mkdir()
    rows = {"keys": keys, "value_size": BACKUP_VALUE_BYTES, "clients": 16}
    duration = f"{cluster.session.scaled(5)}s"
    clients = cluster.start_bench("raw mixed", duration=duration, **rows)
    while backup_command and clients.is_running():
        destination = backups / str(time.time_ns())
        running = cluster.spawn("ctl", *backup_command.split(), "--to", destination)
        while running.is_running() and clients.is_running():
            time.sleep(0.02)
        if running.is_running():
            running.stop()
        else:
            running.output()
    p99 = BenchResult.parse(clients.output()).p99_ms
    # The node may still be writing a file of the interrupted backup.
    shutil.rmtree(backups, ignore_errors=True)
    return p99
