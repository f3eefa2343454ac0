"""Installs the .deb in a new Debian root.

The root has no systemd. So the unit's command is run directly, as the unit's user, and
the script `systemctl` beside this file records the calls of the maintainer scripts.
As a program, this module is the part of `first_put_ms` that runs inside the namespaces.
"""

import re
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import IO

from ..common import Word, fail, run, run_main
from .build import APT_SOURCES

# The package's path inside the root.
DEB = "/tmp/pontoon.deb"

# For each step of `life_cycle`: the requests to systemd, and the unit's state afterwards.
EXPECTED_LIFE_CYCLE = [
    "start enabled",  # install
    "try-restart enabled",  # upgrade
    "stop enabled",  # remove
    "start enabled",  # install
    "try-restart disabled",  # disable, then upgrade
    "stop disabled",  # purge
    "enabled",  # install where policy-rc.d forbids a start
]


def create_root(root: Path, release: str, deb: Path) -> None:
    sources = APT_SOURCES.read_text() if APT_SOURCES.is_file() else ""
    mirror = re.findall(r"^URIs: (.*)", sources, re.MULTILINE)[:1]
    # The mounts of debootstrap end with its namespace.
    command = ["unshare", "--mount", "debootstrap", "--variant=minbase", release]
    done = subprocess.run(
        [*command, root, *mirror],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    if done.returncode != 0:
        fail(f"debootstrap {release} failed: {''.join(done.stdout.splitlines()[-1:])}")
    shutil.copy(deb, root / DEB.removeprefix("/"))


def first_put_ms(root: Path, log: IO[bytes]) -> int | None:
    """The time from the start of apt to the first acknowledged put; None on failure."""
    # The node listens on its default port, so it gets its own network namespace.
    command = ["unshare", "--net", "--pid", "--fork", "--kill-child"]
    command += [f"--mount-proc={root}/proc", sys.executable, "-m", __name__, str(root)]
    try:
        return int(subprocess.check_output(command, stderr=log, timeout=60))
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired):
        return None


def install_and_put(root: Path) -> int:
    def inside(*command: Word, check: bool = True) -> bool:
        done = subprocess.run(
            ["chroot", root, *command], stdout=sys.stderr, check=check
        )
        return done.returncode == 0

    run("ip", "link", "set", "lo", "up")
    # As on a system in use, apt has its index, and the root's files are on disk.
    inside("apt-cache", "gencaches")
    inside("sync", "--file-system", "/")
    began = time.monotonic()
    inside("apt-get", "install", "--yes", "--no-install-recommends", DEB)
    unit = (root / "lib/systemd/system/pontoon.service").read_text()
    settings = dict(re.findall(r"^(\w+)=(.*)", unit, re.MULTILINE))
    user = settings["User"]
    as_user = ["setpriv", f"--reuid={user}", f"--regid={user}", "--init-groups"]
    start = ["chroot", str(root), *as_user, *settings["ExecStart"].split()]
    node = subprocess.Popen(start, stdout=sys.stderr)
    put = ["pontoon", "shell", "--addr", "127.0.0.1:2379", "-e", "put hello world"]
    while not inside(*put, check=False):
        if node.poll() is not None:
            fail("the node exited before the first put")
        time.sleep(0.02)
    seconds = time.monotonic() - began
    node.terminate()
    if node.wait() != 0:
        fail(f"the node exited with status {node.returncode}")
    inside("apt-get", "purge", "--yes", "pontoon")
    if not (root / "var/lib/pontoon/PONTOON").is_file():
        fail("the purge removed the data")
    return int(seconds * 1000)


def life_cycle(root: Path, log: IO[bytes]) -> list[str]:
    link = root / "etc/systemd/system/multi-user.target.wants/pontoon.service"
    asked = root / "tmp/asked"
    steps = []

    def dpkg(*arguments: str) -> None:
        asked.write_text("")
        command = ["chroot", str(root), "dpkg", *arguments]
        subprocess.run(command, stdout=log, stderr=log, check=False)
        state = "enabled" if link.is_symlink() else "disabled"
        steps.append(" ".join([*asked.read_text().split(), state]))

    (root / "run/systemd/system").mkdir(parents=True, exist_ok=True)
    shutil.copy(Path(__file__).with_name("systemctl"), root / "usr/local/bin")
    dpkg("--install", DEB)
    dpkg("--install", DEB)
    dpkg("--remove", "pontoon")
    dpkg("--install", DEB)
    link.unlink(missing_ok=True)
    dpkg("--install", DEB)
    dpkg("--purge", "pontoon")
    policy = root / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    dpkg("--install", DEB)
    return steps


if __name__ == "__main__":
    run_main(lambda arguments: print(install_and_put(Path(arguments[0]))))
