"""`./x package --check`: uses the packages outside the checkout, as their users do."""

import filecmp
import os
import re
import select
import shutil
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from ..common import CALL, ROOT, fail, need_debian_packages, output, run, say, succeeds
from . import service
from .elf import Binary, version_key

BYTES_MAX = 40_000_000
GLIBC_MAX = "2.31"
FIRST_PUT_MS_MAX = 5000

SYSTEM_LIBRARY = re.compile(r"ld-linux|lib(c|m|dl|rt|pthread|gcc_s)\.")

# Asks the completion script $0 for the rest of `pontoon start --boot`.
COMPLETE = """source "$0"; COMP_WORDS=(pontoon start --boot) COMP_CWORD=2
_pontoon pontoon --boot start; echo "${COMPREPLY[*]}" """


class NodeError(Exception):
    """A node did not start, or did not stop cleanly."""


class Checks:
    def __init__(self, directory: Path, work: Path) -> None:
        self.directory = directory
        self.work = work
        self.failed = False
        deb = min(directory.glob("pontoon_*.deb"), default=None)
        archive = min(directory.glob("pontoon-*.tar.gz"), default=None)
        if deb is None or archive is None:
            fail(f"{directory} has no packages: run ./x package")
        self.deb = deb
        need_debian_packages("binutils", "man-db")
        run("dpkg-deb", "--extract", deb, work / "deb")
        into = f"--one-top-level={work}/tar"
        run("tar", "--extract", "--strip-components=1", f"--file={archive}", into)
        self.binary = Binary(work / "tar/pontoon")

    def report(self, what: str, passed: bool) -> None:
        print(f"{'ok' if passed else 'FAILED':8}{what}", flush=True)
        self.failed |= not passed

    def attempt(self, what: str, check: Callable[[], bool]) -> None:
        """Reports a check whose errors must not end the remaining checks."""
        try:
            passed = check()
        except (NodeError, OSError, subprocess.SubprocessError) as error:
            say(str(error))
            passed = False
        self.report(what, passed)

    def check_binary(self) -> None:
        installed = self.work / "deb/usr/bin/pontoon"
        self.attempt(
            "the .tar.gz has the binary of the .deb",
            lambda: filecmp.cmp(installed, self.binary.path, shallow=False),
        )
        in_container = self.directory / "container/pontoon"
        self.attempt(
            "the container directory has the binary of the .deb",
            lambda: filecmp.cmp(installed, in_container, shallow=False),
        )
        size = installed.stat().st_size
        self.report(
            f"the binary has {size} bytes, at most {BYTES_MAX}", size <= BYTES_MAX
        )
        # A cross compiler links with the libraries of this machine's release.
        if self.binary.is_foreign:
            return
        glibc = self.binary.newest_glibc()
        self.report(
            f"the binary needs glibc {glibc}, at most {GLIBC_MAX}",
            version_key(glibc) <= version_key(GLIBC_MAX),
        )
        others = [n for n in self.binary.libraries() if not SYSTEM_LIBRARY.match(n)]
        names = " ".join(others) or "none"
        self.report(f"libraries besides glibc and libgcc: {names}", not others)

    def check_share(self) -> None:
        share = self.work / "deb/usr/share"
        diff = ("diff", "--recursive", "--brief", "--exclude=copyright")
        self.report(
            "the .tar.gz has the docs, man pages and completions of the .deb",
            succeeds(*diff, share, self.work / "tar/share"),
        )
        docs = ("docs/deploy.md", "ops/helm/pontoon/Chart.yaml")
        self.report(
            "the docs and the chart are there",
            all((share / "doc/pontoon" / name).is_file() for name in docs),
        )
        script = share / "bash-completion/completions/pontoon"
        self.attempt(
            "bash completes a flag",
            lambda: output("bash", "-c", COMPLETE, script) == "--bootstrap-expect",
        )
        man = ("man", f"--manpath={share}/man", "pontoon-ctl-health")
        env = os.environ | {"LC_ALL": "C", "MANWIDTH": "200"}
        self.attempt(
            "man shows pontoon-ctl-health", lambda: "--addr" in output(*man, env=env)
        )

    @contextmanager
    def node(self) -> Iterator[str]:
        """Runs the binary of the .tar.gz on a free port, and yields its address."""
        # The node holds a pipe from this process, and so cannot outlive it.
        command = [*self.binary.command, "start", "--until-stdin-closes"]
        command += ["--listen", "127.0.0.1:0", "--log-level", "error"]
        with subprocess.Popen(
            command,
            cwd=tempfile.mkdtemp(dir=self.work),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            assert process.stdout is not None
            try:
                answered = select.select([process.stdout], [], [], 120)[0]
                line = process.stdout.readline() if answered else ""
                ready = re.match(r"ready listen=127\.0\.0\.1:([0-9]+)\s", line)
                if not ready:
                    raise NodeError("the node did not become ready")
                yield f"127.0.0.1:{ready[1]}"
                process.terminate()
                if process.wait() != 0:
                    raise NodeError(f"the node exited with status {process.returncode}")
            finally:
                process.kill()

    def serves(self) -> bool:
        with self.node() as address:
            shell = (*self.binary.command, "shell", "--addr", address)
            return output(*shell, "-e", "put a 1", "-e", "get a") == 'ok\n"1"'

    def profile_has_names(self) -> bool:
        """The binary is stripped, so the names come from the file beside it."""
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with self.node() as address:
            url = f"http://{address}/debug/pprof/profile?seconds=2&format=folded"
            command = [*self.binary.command, "bench", "raw", "put"]
            command += ["--addr", address, "--duration", "3s"]
            with (
                subprocess.Popen(command, stdout=subprocess.DEVNULL) as load,
                without_proxy.open(url) as response,
            ):
                stacks = response.read()
            return load.returncode == 0 and b"pontoon_store::" in stacks

    def wheel_works(self) -> bool:
        wheels = list(self.directory.glob("pontoon-*.whl"))
        clients = ("--requirement", "interop/python/requirements.txt")
        run(CALL, "need_python_tools", self.work / "python", *wheels, *clients)
        shutil.copy(ROOT / "python/test_wheel.py", self.work)
        pytest = ["python/bin/python", "-m", "pytest", "--quiet", "test_wheel.py"]
        return subprocess.run(pytest, cwd=self.work, check=False).returncode == 0

    def check_release(self, release: str) -> None:
        root, log_path = self.work / release, self.work / f"{release}.log"
        say(f"creating a root of Debian {release}")
        service.create_root(root, release, self.deb)
        with log_path.open("wb") as log:
            ms = service.first_put_ms(root, log)
            if ms is None:
                last_lines = log_path.read_text(errors="replace").splitlines()[-8:]
                print(*last_lines, sep="\n", file=sys.stderr)
                what = "install, put, stop, and purge without the data"
            else:
                what = f"{ms} ms from apt install to the first put"
                what += f", at most {FIRST_PUT_MS_MAX}"
            self.report(f"{release}: {what}", ms is not None and ms <= FIRST_PUT_MS_MAX)
            steps = service.life_cycle(root, log)
        self.report(
            f"{release}: the service: {', '.join(steps)}",
            steps == service.EXPECTED_LIFE_CYCLE,
        )
        remove_tree(root)

    def check_all(self, releases: list[str]) -> None:
        self.check_binary()
        how = f" under {self.binary.command[0]}" if self.binary.is_foreign else ""
        self.attempt(f"the binary of the .tar.gz serves{how}", self.serves)
        self.check_share()
        if self.binary.is_foreign:
            return
        self.attempt("a profile names the functions", self.profile_has_names)
        self.attempt(
            "the wheel is installed, and a client uses its node", self.wheel_works
        )
        if os.geteuid() != 0:
            fail("installing the .deb in a new root needs root")
        need_debian_packages("debootstrap", "iproute2")
        for release in releases:
            self.check_release(release)


def check_packages(directory: Path, releases: list[str]) -> None:
    work = Path(tempfile.mkdtemp())
    try:
        checks = Checks(directory, work)
        checks.check_all(releases)
    finally:
        remove_tree(work)
    if checks.failed:
        sys.exit(1)


def remove_tree(directory: Path) -> None:
    # Unlike shutil.rmtree, this command does not descend into a mount left in a root.
    run("rm", "-rf", "--one-file-system", directory)
