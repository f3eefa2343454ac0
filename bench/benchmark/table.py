"""Every scenario, with its arguments and the page of docs/ that needs it."""

from collections.abc import Callable

from .arguments import Argument, at_least, matching, node_count, one_of, parts, rounds
from .scenarios import (
    bulk,
    changes,
    compare,
    console,
    cores,
    etcd,
    http,
    lifecycle,
    rust,
    security,
    size,
    storage,
    train,
)
from .session import executable


class Scenario:
    def __init__(
        self, run: Callable[..., None], page: str, summary: str, *arguments: Argument
    ) -> None:
        self.run, self.page = run, page
        self.summary, self.arguments = summary, arguments


KEYS = at_least(1000)
REGIONS = Argument("--regions", "regions to create", 10_000, 100)

SCENARIOS = {
    "against": Scenario(
        compare.against,
        "speed.md",
        "ten workloads on this build and on another",
        Argument("program", "the other binary", parse=executable),
        Argument(
            "parts",
            "1 or 3 nodes, or `large` for a GiB of large values",
            ["1", "3"],
            parse=one_of("1", "3", "large"),
        ),
        Argument("--rounds", "repetitions (default: 12, and 3 of `large`)", quick=2),
        Argument("--keys", "keys, divided by the nodes", 400_000, 4000, KEYS),
        Argument("--nodes", "nodes of `large`", 1, parse=node_count),
    ),
    "tikv": Scenario(
        compare.tikv,
        "speed.md",
        "ten workloads beside an empty local TiKV, which keeps their keys",
        Argument("address", "PD's address", parse=matching(r"[^/]+:\d+", "HOST:PORT")),
        Argument(
            "pids",
            "all processes of PD and TiKV",
            parse=matching(r"\d+(,\d+)*", "process ids such as 411,412"),
        ),
        rounds(12),
        Argument("--keys", "keys, divided by the stores", 2_000_000, 4000, KEYS),
    ),
    "cores": Scenario(
        cores.cores,
        "speed.md",
        "the busiest thread and lock of a node sized for many cores",
        Argument("nodes", "cluster sizes", [1, 3], parse=node_count),
        Argument("--cores", "cores that a node is sized for", 16),
        Argument("--ops", "operations of each load", 100_000, 2000),
    ),
    "http": Scenario(
        http.http_api,
        "speed.md",
        "the HTTP API beside client-go, serializable commits and idle watches",
        parts(*http.COMPARISONS, "watches"),
        Argument("--nodes", "1 or 3 nodes", 1, parse=node_count),
        Argument(
            "--values",
            "`text` of 100 bytes, or `json` documents of 1,000",
            "text",
            parse=one_of("text", "json"),
        ),
        rounds(12),
        Argument("--watches", "idle watches", 5000, 50),
    ),
    "coprocessor": Scenario(
        rust.coprocessor,
        "speed.md",
        "coprocessor requests of TiDB, by Rust tests",
        Argument("program", "another binary to compare with", "", parse=executable),
    ),
    "import": Scenario(
        bulk.import_export,
        "speed.md",
        "CPU time and memory of import and export",
        Argument("rows", "rows of 100 bytes", 10_000_000, 20_000),
    ),
    "start": Scenario(
        lifecycle.start, "resources.md", "idle memory, and restarts after SIGKILL"
    ),
    "size": Scenario(
        size.size,
        "resources.md",
        "the cost of calls by the number of keys",
        Argument(
            "keys",
            "sizes of stores; the first is the baseline",
            [100_000, 1_000_000, 10_000_000],
            [1000, 20_000],
            KEYS,
        ),
    ),
    "history": Scenario(
        size.history,
        "resources.md",
        "transactions on keys with ten versions",
        Argument("keys", "keys", 1_000_000, 2000, KEYS),
    ),
    "values": Scenario(storage.values, "resources.md", "values of 64 KiB to 8 MiB"),
    "gc": Scenario(
        storage.gc,
        "resources.md",
        "disk space and reads under constant updates",
        Argument("seconds", "duration", 180, 4),
        Argument("keys", "keys that are updated", 20_000, 2000, KEYS),
        Argument("retention", "gc.life-time in seconds", 20, 2),
    ),
    "limits": Scenario(
        rust.limits,
        "resources.md",
        "peak memory under oversized requests, by a Rust test",
        Argument("mib", "memory limits", [256, 512, 2048], [256]),
    ),
    "catch-up": Scenario(
        rust.catch_up,
        "resources.md",
        "a node that has missed writes, by a Rust test",
        Argument("mib", "MiB that the node misses", 2048, 480),
    ),
    "regions": Scenario(
        lifecycle.regions, "regions.md", "the cost of idle regions", REGIONS
    ),
    "splits": Scenario(
        lifecycle.splits, "regions.md", "the CPU time of a split on three nodes"
    ),
    "etcd": Scenario(
        etcd.etcd_api,
        "etcd.md",
        "etcd's API beside etcd",
        parts("1", "3", "idle", "large"),
    ),
    "changes": Scenario(
        changes.changes,
        "changes.md",
        "the change feed and continuous backup",
        parts(*changes.PARTS),
    ),
    "backup": Scenario(
        bulk.backup,
        "backup.md",
        "backup and restore, and their effect on clients",
        Argument("--mib", "MiB of data", 2048, 16),
    ),
    "tls": Scenario(security.tls, "security.md", "the cost of TLS"),
    "permissions": Scenario(
        security.permissions,
        "users.md",
        "the cost of authentication and authorization",
        rounds(41),
        Argument("--roles", "roles", 1000, 10, at_least(2)),
    ),
    "encryption": Scenario(
        security.encryption,
        "encryption.md",
        "the cost of encryption at rest",
        rounds(7),
    ),
    "page": Scenario(
        console.page, "watching.md", "the web console with many regions", REGIONS
    ),
    "train": Scenario(
        train.train, "install.md", "the training of the PGO build; measures nothing"
    ),
}
