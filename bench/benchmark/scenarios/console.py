"""The web console of a node with many regions."""

import json
import re
import sys
from contextlib import closing
from http.client import HTTPConnection
from statistics import median

from .. import report
from ..cluster import Cluster, http_get, pontoon
from ..process import BenchmarkError, wait_until
from ..session import ROOT, Session, need

# The requests of an open console in 20 seconds.
REQUESTS = {
    "/page/cluster": 3,
    "/page/cluster?heat": 1,
    "/page/regions": 1,
    "/history/curves?span=hour": 2,
}


def page(session: Session, regions: int) -> None:
    need("chromium", "chromium")
    with pontoon(session) as cluster:
        node = cluster.node
        # A node reads the history of its charts when it starts.
        node.process.stop()
        session.spawn(
            sys.executable, ROOT / "interop/page/day.py", node.directory
        ).output()
        node.restart()
        cluster.run("bench", "regions", regions)
        cluster.bench("raw mixed", duration="2s")

        def has_heat_map() -> bool:
            data = json.loads(http_get(node.address, "/page/cluster?heat"))
            return bool(data["heat"]["rounds"])

        # Regions report their traffic once a minute, which --quick does not wait for.
        wait_until("the heat map fills", lambda: has_heat_map() or session.quick, 150)
        costs = {path: _request_cpu_ms(cluster, path) for path in REQUESTS}
        for path, cost in costs.items():
            report.figure(f"CPU time of {path}", cost, "ms")
        total_ms = sum(count * costs[path] for path, count in REQUESTS.items())
        report.figure("an open console", 100 * total_ms / 20_000, "% of a core")
        times = [_draw_ms(cluster, regions) for _ in session.rounds(5)]
        report.figure(
            "Chromium draws the regions and a day of charts", median(times), "ms"
        )


def _request_cpu_ms(cluster: Cluster, path: str) -> float:
    """On one connection, and with the node's background work."""
    before, requests = cluster.cpu_seconds(), cluster.session.scaled(200)
    with closing(HTTPConnection(cluster.node.address, timeout=30)) as connection:
        for _ in range(requests):
            connection.request("GET", path)
            response = connection.getresponse()
            response.read()
            if response.status != 200:
                raise BenchmarkError(f"{path} returned status {response.status}")
    return 1000 * (cluster.cpu_seconds() - before) / requests


def _draw_ms(cluster: Cluster, regions: int) -> float:
    def count(label: str) -> int:
        match = re.search(r"(\d+) (points|regions)", label.replace(",", ""))
        return int(match[1]) if match else 0

    url = f"http://{cluster.node.address}/#span=day"
    browser = cluster.session.spawn(
        sys.executable, ROOT / "interop/page/browser.py", url
    )
    seen = json.loads(browser.output())
    if count(seen["grid"]) <= regions or any(count(it) < 1400 for it in seen["charts"]):
        raise BenchmarkError(f"not all was drawn: {seen['grid']}; {seen['charts']}")
    return float(seen["drawn_ms"])
