"""The temporary directory and the child processes of one run."""

import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Self

from .process import BenchmarkError, Process, Word

ROOT = Path(__file__).resolve().parents[2]
HOST = "127.0.0.1"


def build_directory() -> Path:
    """Shared with interop/. The data goes here too, since /tmp may be in memory."""
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(cache) / "pontoon/interop"


def need(command: str, debian_package: str) -> None:
    if not shutil.which(command):
        subprocess.run([ROOT / "x", "setup", debian_package], check=True)


def executable(path: str) -> Path:
    if not (os.path.isfile(path) and os.access(path, os.X_OK)):
        raise BenchmarkError(f"{path} is not an executable file")
    return Path(path).absolute()


class Session:
    """On exit it kills all its processes and removes its directory."""

    def __init__(self, parent: Path, quick: bool) -> None:
        parent.mkdir(parents=True, exist_ok=True)
        self.directory = Path(tempfile.mkdtemp(prefix="bench.", dir=parent))
        self.quick = quick
        self._processes: list[Process] = []
        self._numbers = count()
        # Below the ephemeral ports, so that no client takes one during a restart.
        self._ports = random.sample(range(20_000, 30_000), 10_000)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.stop(signal.SIGKILL)
        shutil.rmtree(self.directory)

    @cached_property
    def binary(self) -> Path:
        """The binary under test."""
        if path := os.environ.get("PONTOON"):
            return executable(path)
        built = subprocess.check_output([ROOT / "x", "build", "--dist"], text=True)
        return executable(built.strip())

    def scaled(self, amount: int) -> int:
        """A number of keys, operations or seconds: a hundredth with --quick."""
        return max(amount // 100, 1) if self.quick else amount

    def rounds(self, rounds: int) -> range:
        return range(1 if self.quick else rounds)

    def new_path(self, name: str) -> Path:
        return self.directory / f"{next(self._numbers)}-{name}"

    def free_address(self) -> str:
        while self._ports:
            port = self._ports.pop()
            with socket.socket() as probe:
                try:
                    probe.bind((HOST, port))
                except OSError:
                    continue
            return f"{HOST}:{port}"
        raise BenchmarkError(f"no port of {HOST} is free")

    def spawn(self, *command: Word) -> Process:
        self._processes.append(Process(command, self.new_path("process")))
        return self._processes[-1]
