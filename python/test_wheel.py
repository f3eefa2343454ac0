"""The installed wheel with a real client. `./x package --check` runs this outside the checkout."""

import os
import select
import signal
import subprocess
import sys
from pathlib import Path
from typing import Literal

import pytest
from tikv import RawClient

import pontoon


def test_an_empty_store_serves_and_leaves_nothing_behind() -> None:
    with pontoon.start() as store, pontoon.start() as other:
        with RawClient(store.address) as client:
            client.put(b"hello", b"world")
            assert client.get(b"hello") == b"world"
        with RawClient(other.address) as client:
            assert client.get(b"hello") is None
    assert not store.data_dir.parent.exists()
    assert "stopped" in store.log()
    store.stop()


@pytest.mark.parametrize("api_version", [1, 2])
def test_the_wheel_has_the_client(api_version: Literal[1, 2]) -> None:
    store = pontoon.start(api_version=api_version)
    with store, pontoon.connect(store.address) as db, db.watch() as watch:
        db.put("hello", "world")
        assert list(db.scan()) == [(b"hello", b"world")]
        assert next(watch).changes == [(b"hello", b"world")]


def test_a_kept_folder_has_its_data_and_one_user(tmp_path: Path) -> None:
    folder = tmp_path / "a folder, ü"
    with pontoon.start(folder) as store, RawClient(store.address) as client:
        client.put(b"kept", b"yes")
        with pytest.raises(pontoon.Error, match="in use by another process"):
            pontoon.start(folder)
    with pontoon.start(str(folder)) as store, RawClient(store.address) as client:
        assert client.get(b"kept") == b"yes"


def test_settings_count_and_inherited_ones_do_not(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PONTOON_JOIN", "nonsense")
    settings = {"raftstore.hibernate-regions": False}
    with pontoon.start(api_version="1ttl", settings=settings) as store:
        command = Path(sys.executable).with_name("pontoon")
        put = ["shell", "--addr", store.address, "-e", "put k v ttl 60"]
        assert subprocess.check_output([command, *put]) == b"ok\n"
    for key, said in [("colour", "colour is no setting"), ("raft.tick-ms", "tick-ms")]:
        with pytest.raises(pontoon.Error, match=said):
            pontoon.start(settings={key: "red"})


def test_a_node_that_died_or_is_late_is_an_error() -> None:
    with pytest.raises(pontoon.Error, match="status -9"), pontoon.start() as store:
        store._process.kill()
        store._process.wait()
    with pytest.raises(pontoon.Error, match="not ready within"):
        pontoon.start(timeout=0)


def test_the_node_ends_with_a_killed_python(tmp_path: Path) -> None:
    code = "import pontoon; print(pontoon.start()._process.pid, flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-c", code],
        env={**os.environ, "TMPDIR": str(tmp_path)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as python:
        assert python.stdout is not None
        node = os.pidfd_open(int(python.stdout.readline()))
        python.send_signal(signal.SIGKILL)
    assert select.select([node], [], [], 60)[0], "the node still runs"
