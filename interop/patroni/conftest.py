from collections.abc import Iterator
from pathlib import Path

import pytest
from nodes import Nodes


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Nodes]:
    nodes = Nodes(tmp_path)
    yield nodes
    for port in list(nodes.running):
        nodes.kill(port)
    # pytest shows the output only of a test that has failed.
    for log in sorted(tmp_path.glob("*.log")):
        print(log.name, *log.read_text().splitlines()[-30:], sep="\n  ")
