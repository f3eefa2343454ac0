"""Runs a node for a test or a notebook."""

from __future__ import annotations

import atexit
import os
import select
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Literal

from ._errors import Error

PROGRAM: Path = Path(__file__).with_name("bin") / "pontoon"
"""The program that comes with this package."""

NO_PROGRAM = (
    "this installation has only the client: "
    "the wheel from `./x package` also has the pontoon binary"
)

_STOP_SECONDS = 30


class Store:
    """A running node, made by `start`. It ends with `stop`, a `with` block, or this process."""

    address: str
    """Where clients connect, as HOST:PORT."""

    data_dir: Path
    """The folder of the node's data."""

    def __init__(self, data_dir: Path | None, settings: Mapping[str, object]) -> None:
        self._owner = os.getpid()
        self._scratch = Path(tempfile.mkdtemp(prefix="pontoon-"))
        self._last_log: str | None = None
        self.data_dir = data_dir or self._scratch / "data"
        given = {"listen": "127.0.0.1:0", **settings, "data-dir": self.data_dir}
        try:
            with (self._scratch / "log").open("wb") as log:
                self._process = subprocess.Popen(
                    [PROGRAM, "start", "--until-stdin-closes"],
                    env=_environment(given),
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    stderr=log,
                    # An interrupt of a notebook's cell is not for the node.
                    start_new_session=True,
                )
        except BaseException:
            shutil.rmtree(self._scratch)
            raise
        atexit.register(self._end)

    def log(self) -> str:
        """The node's log so far, also after a stop."""
        if self._last_log is not None:
            return self._last_log
        return (self._scratch / "log").read_text("utf-8", errors="replace")

    def stop(self) -> None:
        """Stops the node, and deletes a temporary folder. Raises `Error` if the node has failed."""
        if self._end() and self._process.returncode != 0:
            raise Error(self._last_words())

    def __enter__(self) -> Store:  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.stop()

    def __repr__(self) -> str:
        return f"<pontoon.Store at {self.address}, in {self.data_dir}>"

    def _wait_until_ready(self, timeout: float) -> None:
        output = self._process.stdout
        assert output is not None, "it is a pipe"
        poll = select.poll()
        poll.register(output, select.POLLIN)
        if not poll.poll(max(timeout, 0) * 1000):
            raise Error(f"the node was not ready within {timeout} s:\n{self.log()}")
        words = output.readline().decode().split()
        if not words:
            self._process.wait()
            raise Error(self._last_words())
        self.address = dict(word.split("=", 1) for word in words[1:])["listen"]

    def _last_words(self) -> str:
        lines = [it for it in self.log().splitlines() if it.startswith("pontoon: ")]
        ended = f"the node ended with status {self._process.returncode}"
        return lines[-1].removeprefix("pontoon: ") if lines else ended

    def _end(self) -> bool:
        """Whether this call has ended the node. A forked child leaves the node to its parent."""
        if self._last_log is not None or os.getpid() != self._owner:
            return False
        atexit.unregister(self._end)
        with self._process as process:
            process.terminate()
            try:
                process.wait(_STOP_SECONDS)
            except subprocess.TimeoutExpired:
                process.kill()
        self._last_log = self.log()
        shutil.rmtree(self._scratch)
        return True


def start(
    data_dir: str | os.PathLike[str] | None = None,
    *,
    api_version: Literal["1", "1ttl", "2", 1, 2] | None = None,
    settings: Mapping[str, str | float | bool] | None = None,
    timeout: float = 60,
) -> Store:
    """Starts a node on a free port of 127.0.0.1, and returns when the node serves.

    Without `data_dir` the node is empty, and its data go with it; a given folder is kept.
    `settings` has keys of the configuration file, such as `{"gc.life-time": "10m"}`.
    Raises `Error` for an unknown setting, a failed start, or after `timeout` seconds.
    """
    if not PROGRAM.exists():
        raise Error(NO_PROGRAM)
    given: dict[str, object] = dict(settings or {})
    if "data-dir" in given:
        raise Error("data-dir is no setting here: give the argument data_dir")
    if api_version is not None:
        given["api-version"] = api_version
    folder = None if data_dir is None else Path(data_dir).expanduser().absolute()
    _check(given)
    store = Store(folder, given)
    try:
        store._wait_until_ready(timeout)
    except BaseException:
        store._end()
        raise
    return store


def _check(settings: Mapping[str, object]) -> None:
    """A start would only warn of an unknown setting, in a log that a test does not read."""
    command = [os.fspath(PROGRAM), "config", "check", os.devnull]
    environment = _environment(settings)
    checked = subprocess.run(command, env=environment, capture_output=True, check=False)
    for key in settings:
        if f"warning: {_variable(key)} is ignored".encode() in checked.stdout:
            raise Error(f"{key} is no setting")


def _variable(key: str) -> str:
    return "PONTOON_" + key.upper().replace("-", "_").replace(".", "_")


def _environment(settings: Mapping[str, object]) -> dict[str, str]:
    """Without inherited settings: PONTOON_JOIN would make a test's node join a real cluster."""
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.upper().startswith("PONTOON_") and name != "NOTIFY_SOCKET"
    }
    for key, value in settings.items():
        text = str(value)
        environment[_variable(key)] = text.lower() if isinstance(value, bool) else text
    return environment
