from collections.abc import Iterator

import pytest
from engine import Engine


@pytest.fixture(scope="session")
def engine(tmp_path_factory: pytest.TempPathFactory) -> Engine:
    return Engine(tmp_path_factory.mktemp("engine"))


@pytest.fixture(autouse=True)
def logs(engine: Engine) -> Iterator[None]:
    """pytest shows the output only of a test that has failed."""
    yield
    for log in sorted(
        engine.folder.glob("../*0/*.log"), key=lambda it: it.stat().st_mtime
    )[-9:]:
        print(log.name, *log.read_text().splitlines()[-12:], sep="\n  ")
