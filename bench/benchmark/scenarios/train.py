"""The training of the PGO build, which scripts/package/pgo.py runs.

Its keys, values, batches and numbers of clients differ from those of `against`, which
evaluates the result. Code that runs here only a few times is compiled for size, so each
workload that matters to users gets some seconds.
"""

import shutil
from dataclasses import replace

from .. import kvbench
from ..cluster import Cluster, pontoon
from ..kvbench import Load
from ..session import Session

# One node reads from memory. Three read from files, and split and move their regions.
THREE_NODES = """
storage.block-cache-mib = 8
gc.life-time = "5s"
coprocessor = { region-max-size = "24MiB", region-split-size = "16MiB" }
"""


def train(session: Session) -> None:
    for nodes, config in ((1, ""), (3, THREE_NODES)):
        for kind, work in (("txn", _txn), ("raw", _raw), ("etcd", _etcd)):
            print(f"training: {kind} on {nodes} node(s)", flush=True)
            with pontoon(session, nodes, config=config) as cluster:
                work(cluster)


def _txn(cluster: Cluster) -> None:
    size = 40 if len(cluster.nodes) == 1 else 320
    keys = _per_node(cluster, 240_000)
    loads = [
        Load("txn", "load", 6, 240_000, batch=120),
        Load("txn", "get", 48, 60_000),
        Load("txn", "getat", 48, 30_000),
        Load("txn", "put", 48, 30_000),
        Load("txn", "put", 2, 3000),
        Load("txn2pc", "put", 24, 15_000),
        Load("txn", "put2", 24, 9000),
        Load("txn2pc", "swap", 24, 9000),
        Load("txn", "lock", 24, 12_000),
        Load("txn", "scan", 12, 6000, batch=70),
        Load("txn", "rscan", 12, 6000, batch=70),
        Load("http", "get", 48, 45_000),
        Load("http", "put", 48, 24_000),
        Load("http", "update", 24, 9000, json=True),
    ]
    _run(cluster, "t/accounts/by-number/", size, keys, loads)
    _bulk(cluster, "txn")


def _raw(cluster: Cluster) -> None:
    size = 200 if len(cluster.nodes) == 1 else 24
    keys = _per_node(cluster, 600_000)
    loads = [
        Load("raw", "load", 6, 600_000, batch=120),
        Load("raw", "get", 48, 90_000),
        Load("raw", "put", 48, 90_000),
    ]
    _run(cluster, "r:", size, keys, loads)
    cluster.run("shell", "-e", "delete-range r:000000001000 r:000000002000")
    loads = [
        Load("raw", "mix", 24, 60_000),
        Load("raw", "mix", 2, 9000),
        Load("raw", "scan", 12, 6000, batch=70),
        Load("raw", "rscan", 12, 6000, batch=70),
    ]
    _run(cluster, "r:", size, keys, loads)
    _bulk(cluster, "raw")
    loads = [Load("raw", "put", 12, 12_000), Load("raw", "get", 12, 6000)]
    _run(cluster, "r:large:", 45_000, _per_node(cluster, 2400), loads)


def _etcd(cluster: Cluster) -> None:
    loads = [
        Load("etcd", "put", 32, 18_000),
        Load("etcd", "get", 32, 18_000),
        Load("etcd", "watch", 4, 900, streams=30),
    ]
    _run(cluster, "/registry/pods/", 700, 3000, loads)


def _per_node(cluster: Cluster, amount: int) -> int:
    return cluster.session.scaled(amount // len(cluster.nodes))


def _run(
    cluster: Cluster, prefix: str, size: int, keys: int, loads: list[Load]
) -> None:
    for load in loads:
        ops = _per_node(cluster, load.ops)
        sized = replace(load, ops=ops, prefix=prefix, size=size, keys=keys)
        kvbench.run(cluster.session, cluster.target(), sized)


def _bulk(cluster: Cluster, kind: str) -> None:
    if len(cluster.nodes) > 1:
        return
    session = cluster.session
    file, backup = session.new_path("rows.csv"), session.new_path("backup")
    cluster.run("export", f"--{kind}", file)
    cluster.ctl("backup", "--to", backup)
    with pontoon(session) as restored:
        restored.ctl("restore", "--from", backup)
    with pontoon(session) as imported:
        imported.run("import", f"--{kind}", file)
    shutil.rmtree(backup)
    file.unlink()
