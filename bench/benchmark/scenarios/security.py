"""The cost of TLS, of authentication and of encryption at rest."""

import math
import secrets
from dataclasses import replace
from pathlib import Path
from statistics import median

from .. import kvbench, report
from ..cluster import Cluster, Node, flags, pontoon, wait_until_ready
from ..kvbench import Load
from ..process import BenchmarkError
from ..session import Session


def _create_certificates(session: Session) -> Path:
    address = session.free_address()
    command = (session.binary, "dev", "--tls", "--nodes=1", "--listen", address)
    node = Node(session, address, command)
    wait_until_ready(node.process)
    node.process.stop()
    return node.directory / "tls"


def _tls_flags(directory: Path, holder: str) -> list[str]:
    name = directory / holder
    return flags(ca=directory / "ca.pem", cert=f"{name}.pem", key=f"{name}.key")


def tls(session: Session) -> None:
    keys, duration = session.scaled(100_000), f"{session.scaled(4)}s"

    def per_cpu_second(cluster: Cluster, workload: str) -> float:
        before = cluster.cpu_seconds()
        calls = cluster.bench(workload, keys=keys, clients=64, duration=duration)
        return calls.operations / (cluster.cpu_seconds() - before)

    certificates = _create_certificates(session)
    node_flags = _tls_flags(certificates, "node")
    with pontoon(session) as plain, pontoon(session, 1, *node_flags) as secure:
        secure.client_flags = _tls_flags(certificates, "client")
        for cluster in (plain, secure):
            cluster.bench("raw load", keys=keys)
        report.heading("calls in a server CPU second", "plain text", "TLS", "cost, %")
        for workload in ("raw put", "raw get"):
            # In turns, so that a drift of the machine affects both.
            rounds = [
                [per_cpu_second(cluster, workload) for cluster in (plain, secure)]
                for _ in session.rounds(3)
            ]
            without, with_tls = map(median, zip(*rounds))
            report.row(workload, without, with_tls, 100 * (1 - with_tls / without))


def permissions(session: Session, rounds: int, roles: int) -> None:
    """Both nodes use TLS, because the Go client authenticates by its certificate.

    Rounds are many and short, so that the median is of a round without a flush.
    """
    certificates = _create_certificates(session)
    tls, team = _tls_flags(certificates, "node"), f"team-{roles // 2}"
    keys, ops = session.scaled(100_000), session.scaled(8000)
    with pontoon(session, 1, *tls) as first, pontoon(session, 1, *tls) as second:
        for cluster in (first, second):
            cluster.client_flags = tls
            _add_users(cluster, roles, team)
        for kind in ("raw", "etcd"):
            get = Load(kind, "get", 64, ops, keys, prefix=f"{team}/", tls=certificates)
            fill = replace(get, op="load", clients=4, ops=keys, batch=100)
            for cluster in (first, second):
                kvbench.run(session, cluster.target(), fill)
            # Gets come first, while no compaction of the puts runs.
            for load in (get, replace(get, op="put")):
                ratios = [_auth_ratio(first, second, load) for _ in range(rounds)]
                report.overhead(
                    f"more CPU time: {kind} {load.op}, {roles} roles", ratios
                )
            _expect_denial(first, replace(get, clients=1, ops=1, prefix="team-0/"))


def _add_users(cluster: Cluster, roles: int, client_role: str) -> None:
    for role in (f"team-{number}" for number in range(roles)):
        cluster.ctl("roles", "add", role)
        cluster.ctl("roles", "grant", role, "readwrite", "--prefix", f"{role}/")
    for user, role in (("root", "root"), ("node", "root"), ("client", client_role)):
        cluster.ctl("users", "add", user, "--no-password", "--role", role)


def _auth_ratio(first: Cluster, second: Cluster, load: Load) -> float:
    """The nodes swap roles, so their files, caches and memory weigh on both sides."""
    product = 1.0
    for off, on in ((second, first), (first, second)):
        off.ctl("auth", "disable")
        on.ctl("auth", "enable")
        product *= kvbench.cost_ratio(on.session, off.target(), on.target(), load)
    return math.sqrt(product)


def _expect_denial(cluster: Cluster, load: Load) -> None:
    cluster.ctl("auth", "enable")
    try:
        kvbench.run(cluster.session, cluster.target(), load)
    except BenchmarkError:
        cluster.ctl("auth", "disable")
    else:
        raise BenchmarkError("the user read another role's keys: nothing was checked")


def encryption(session: Session, rounds: int) -> None:
    key = session.new_path("master.key")
    key.write_text(secrets.token_hex(32))
    # The cache is small, so that most gets read a file.
    plain, aes = (
        f"""storage.block-cache-mib = 16
        [security.encryption]
        data-encryption-method = '{method}'
        master-key = {{ type = 'file', path = '{key}' }}"""
        for method in ("plaintext", "aes256-ctr")
    )
    for size, rows, calls in ((100, 1_000_000, 300_000), (65536, 8000, 8000)):
        keys, ops = session.scaled(rows), session.scaled(calls)
        fill = Load("raw", "load", 4, keys, keys, size, batch=16, random=True)
        with pontoon(session, config=plain) as off, pontoon(session, config=aes) as on:
            for cluster in (off, on):
                kvbench.run(session, cluster.target(), fill)
            for op in ("put", "get"):
                load = replace(fill, op=op, clients=64, ops=ops)
                ratios = [
                    kvbench.cost_ratio(session, off.target(), on.target(), load)
                    for _ in range(rounds)
                ]
                report.overhead(f"more CPU time: {op} of {size} bytes", ratios)
