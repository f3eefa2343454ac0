"""The architecture of a binary, and the libraries that it needs."""

import os
import platform
import re
from pathlib import Path

from ..common import Word, fail, need_debian_packages, output

ARM64 = "aarch64-linux-gnu"


class Binary:
    """A binary of Pontoon. Installs the tools for one of another architecture."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.machine = self._machine()
        self.is_foreign = self.machine != platform.machine()
        self.objcopy = "objcopy"
        self.command: list[Word] = [path]
        if self.is_foreign:
            if self.machine != "aarch64":
                fail(f"a binary for {self.machine} must be packaged on such a machine")
            need_debian_packages(f"g++-{ARM64}", "qemu-user")
            self.objcopy = f"{ARM64}-objcopy"
            self.command = ["qemu-aarch64", "-L", f"/usr/{ARM64}", path]

    def newest_glibc(self) -> str:
        """The newest version of glibc whose symbols the binary uses."""
        versions: list[str] = re.findall(
            r"GLIBC_([0-9]+(?:\.[0-9]+)*)", self._readelf("--version-info", "--wide")
        )
        if not versions:
            fail(f"{self.path} is not linked with glibc")
        return max(versions, key=version_key)

    def libraries(self) -> list[str]:
        return re.findall(r"\(NEEDED\).*\[(.*)\]", self._readelf("--dynamic"))

    def needs_libstdcxx(self) -> bool:
        return any(name.startswith("libstdc++") for name in self.libraries())

    def _machine(self) -> str:
        """The architecture, as `uname -m` names it."""
        header = self._readelf("--file-header")
        for name, machine in (("X86-64", "x86_64"), ("AArch64", "aarch64")):
            if re.search(f"Machine:.*{name}", header):
                return machine
        return platform.machine()

    def _readelf(self, *flags: str) -> str:
        return output("readelf", *flags, self.path, env=os.environ | {"LC_ALL": "C"})


def version_key(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]
