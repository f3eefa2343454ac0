"""Stands in for a container engine: a process with its own network namespace, root and user.

The image is this machine's /usr, read-only, with the program under test, and with the variables
and the entry point of the Containerfile. Names are resolved from one shared file of hosts.
"""

import itertools
import json
import os
import re
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

REPOSITORY = Path(__file__).resolve().parents[2]
PACKAGE = REPOSITORY / "ops/package"
HOST = "10.77.0.1"
USER = 999
PATIENCE = 300

Result = TypeVar("Result")


def run(*words: str | Path) -> str:
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout


def shell(line: str, folder: Path = REPOSITORY) -> str:
    return run("env", "-C", folder, "bash", "-o", "pipefail", "-c", line)


def until(what: str, look: Callable[[], Result | None]) -> Result:
    deadline = time.monotonic() + PATIENCE
    while not (found := look()):
        assert time.monotonic() < deadline, f"did not come: {what}"
        time.sleep(0.3)
    return found


def instruction(name: str) -> str:
    """The arguments of an instruction of the Containerfile."""
    text = (PACKAGE / "Containerfile").read_text()
    (arguments,) = re.findall(rf"^{name} (.*)", text, re.MULTILINE)
    return str(arguments)


class Engine:
    """The network and the image that all containers share."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.numbers = itertools.count(2)
        self.hosts = folder / "hosts"
        self.hosts.touch()
        self.programs = folder / "bin"
        self.programs.mkdir()
        shutil.copy(os.environ["PONTOON"], self.programs / "pontoon")
        shutil.copy(PACKAGE / "pontoon-start", self.programs)
        shell("ip link add name bridge0 up type bridge")
        shell(f"ip address add {HOST}/24 dev bridge0")

    def publish(self, names: Mapping[str, str]) -> None:
        """Replaces all names. The file is mounted, so it is overwritten, and never gets shorter."""
        lines = [f"{address} {name}\n" for name, address in names.items()]
        with self.hosts.open("r+") as file:
            file.write("".join(["127.0.0.1 localhost\n", *lines]).ljust(4000))

    def volume(self, name: str) -> Path:
        folder = self.folder / "volumes" / name
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, USER, USER)
        return folder


class Container:
    """Each container has a new address, as a new pod has."""

    def __init__(
        self, engine: Engine, variables: Mapping[str, str], mounts: Mapping[str, Path]
    ) -> None:
        number = next(engine.numbers)
        self.name = f"c{number}"
        self.address = f"10.77.0.{number}"
        self.root = engine.folder / self.name
        self.log = engine.folder / f"{self.name}.log"
        of_image = dict(pair.split("=") for pair in instruction("ENV").split())
        path = "/usr/local/bin:/usr/bin:/usr/sbin"
        self.variables = {"PATH": path, **of_image, **variables}
        self.process: subprocess.Popen[bytes] | None = None
        self._make_root(engine, mounts)
        for command in [
            f"netns add {self.name}",
            f"link add name {self.name} type veth peer name eth0 netns {self.name}",
            f"link set dev {self.name} master bridge0 up",
            f"-n {self.name} address add {self.address}/24 dev eth0",
            f"-n {self.name} link set dev eth0 up",
            f"-n {self.name} link set dev lo up",
        ]:
            run("ip", *command.split())

    def _make_root(self, engine: Engine, mounts: Mapping[str, Path]) -> None:
        """The root belongs to root, so the user can write to volumes only."""
        for folder in ["etc", "dev"]:
            (self.root / folder).mkdir(parents=True)
        for link in ["bin", "lib", "lib64"]:
            (self.root / link).symlink_to(f"usr/{link}")
        (self.root / "etc/nsswitch.conf").write_text("hosts: files\n")
        for inside, outside, mode in [
            ("/usr", Path("/usr"), "ro"),
            ("/usr/local/bin", engine.programs, "ro"),
            ("/etc/hosts", engine.hosts, "ro"),
            ("/dev/null", Path("/dev/null"), "ro"),
            ("/proc", Path("/proc"), "ro"),
            *((inside, outside, "rw") for inside, outside in mounts.items()),
        ]:
            place = self.root / inside.lstrip("/")
            if outside.is_dir():
                place.mkdir(parents=True, exist_ok=True)
            else:
                place.touch()
            run("mount", "--bind", "-o", mode, outside, place)

    def _inside(self, command: Sequence[str]) -> list[str]:
        enter = ["nsenter", f"--net=/run/netns/{self.name}"]
        return [*enter, "chroot", f"--userspec={USER}:{USER}", str(self.root), *command]

    def start(self, command: Sequence[str] | None, arguments: Sequence[str]) -> None:
        """Without a command, the image's entry point runs."""
        words = [*(command or json.loads(instruction("ENTRYPOINT"))), *arguments]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self._inside(words), env=self.variables, stdout=log, stderr=log
            )

    def execute(self, command: Sequence[str]) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            self._inside(command),
            env=self.variables,
            capture_output=True,
            text=True,
            check=False,
        )

    def get(self, port: int, path: str) -> str | None:
        """The page, if its status is a success. Asks from outside, as a kubelet does."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with direct.open(f"http://{self.address}:{port}{path}", timeout=5) as page:
                return str(page.read().decode())
        except OSError:
            return None

    def identity(self) -> tuple[int, int]:
        """The node's cluster and store, once the node has started."""
        status = json.loads(until("a started node", lambda: self.get(20180, "/status")))
        return status["cluster_id"], status["store_id"]

    def stop(self) -> int:
        assert self.process is not None, "it was started"
        self.process.terminate()
        status = self.process.wait(PATIENCE)
        run("ip", "link", "set", "dev", self.name, "down")
        return status
