"""One child process, and its counters in /proc."""

import os
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

Word = str | int | Path


class BenchmarkError(Exception):
    """An expected failure, which is reported without a traceback."""


def wait_until(what: str, is_done: Callable[[], object], timeout_s: float) -> None:
    began = time.monotonic()
    while not is_done():
        waited = time.monotonic() - began
        if waited > timeout_s:
            raise BenchmarkError(f"timed out after {timeout_s} s: {what}")
        # Short waits are measured, and long ones must not load the servers.
        time.sleep(min(0.005 + waited / 10, 0.5))


class Process:
    """Its output goes to files, so that it never waits for a reader."""

    def __init__(self, command: Sequence[Word], files: Path) -> None:
        self.command = [str(word) for word in command]
        self.stdout, self.stderr = files.with_suffix(".out"), files.with_suffix(".err")
        with self.stdout.open("w") as out, self.stderr.open("w") as err:
            # With a group of its own, `stop` reaches its children too.
            self._child = subprocess.Popen(
                self.command,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                process_group=0,
            )
        self.pid = self._child.pid

    def is_running(self) -> bool:
        return self._child.poll() is None

    def output(self) -> str:
        """Waits for the exit, which must be successful."""
        if self._child.wait() != 0:
            raise self.failure()
        return self.stdout.read_text(errors="replace")

    def failure(self) -> BenchmarkError:
        status = f"`{shlex.join(self.command)}` exited with status {self._child.poll()}"
        log = self.stderr.read_text(errors="replace").splitlines()
        return BenchmarkError("\n".join([status, *log[-5:]]))

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.is_running():
            os.killpg(self.pid, how)
        self._child.wait()

    def cpu_seconds(self) -> float:
        # The clock of clock_getcpuclockid(3): /proc counts only in steps of 10 ms.
        return time.clock_gettime(~self.pid << 3 | 2)

    def threads(self) -> dict[str, tuple[str, float]]:
        """The name and the CPU seconds of each thread, by its id."""
        threads = {}
        for task in Path(f"/proc/{self.pid}/task").iterdir():
            # A thread of a pool may exit meanwhile.
            with suppress(FileNotFoundError, ProcessLookupError):
                seconds = int((task / "schedstat").read_text().split()[0]) / 1e9
                threads[task.name] = (task / "comm").read_text().strip(), seconds
        return threads

    def memory_mib(self) -> float:
        return self._counter("status", "VmRSS") / 1024

    def peak_memory_mib(self) -> float:
        return self._counter("status", "VmHWM") / 1024

    def reset_peak_memory(self) -> None:
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")

    def read_calls(self) -> int:
        return self._counter("io", "syscr")

    def _counter(self, file: str, name: str) -> int:
        for line in Path(f"/proc/{self.pid}/{file}").read_text().splitlines():
            if line.startswith(f"{name}:"):
                return int(line.split()[1])
        raise self.failure()
