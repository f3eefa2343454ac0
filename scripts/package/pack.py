"""Writes the .tar.gz, the .deb, the wheel and the container directory of a binary."""

import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from ..common import CACHE, CALL, ROOT, fail, output, run, say
from .elf import Binary

WHEEL_VERSION = "0.48.0"

OPS = ROOT / "ops/package"

COMPLETIONS = {
    "bash": "bash-completion/completions/pontoon",
    "zsh": "zsh/vendor-completions/_pontoon",
    "fish": "fish/vendor_completions.d/pontoon.fish",
}

CONTROL = """\
Package: pontoon
Version: {version}
Architecture: {architecture}
Maintainer: The developers of Pontoon <pontoon@localhost>
Installed-Size: {kib}
Depends: {depends}
Recommends: ca-certificates
Section: database
Priority: optional
Description: distributed, transactional key-value store
 One program that clients of TiKV and etcd work with as they are. The package
 runs a node on port 2379 of this machine; /etc/pontoon/pontoon.toml has its
 settings.
"""

METADATA = """\
Metadata-Version: 2.4
Name: pontoon
Version: {version}
Summary: {description}, with its binary
License-Expression: {license}
License-File: LICENSE
Requires-Python: {requires-python}
"""

WHEEL = """\
Wheel-Version: 1.0
Generator: pontoon
Root-Is-Purelib: false
Tag: py3-none-{platform}
"""

ENTRY_POINTS = """\
[console_scripts]
pontoon = pontoon.__main__:main
"""


class Packages:
    def __init__(self, binary: Binary, directory: Path) -> None:
        self.binary = binary
        self.directory = directory
        self.version = output(*binary.command, "version").split()[1]
        self.name = f"pontoon-{self.version}-linux-{binary.machine}"
        self.container = directory / "container"
        self.stripped = self.container / "pontoon"
        self.symbols = directory / f"{self.name}.debug"

    def remove_earlier(self) -> None:
        for pattern in ("container", f"{self.name}*", "pontoon_*.deb", "pontoon-*.whl"):
            run("rm", "-rf", "--", *self.directory.glob(pattern))

    def write_container(self) -> None:
        """Also splits the binary into a stripped one and its symbols."""
        self.container.mkdir(parents=True)
        objcopy, path = self.binary.objcopy, self.binary.path
        run(objcopy, "--only-keep-debug", path, self.symbols)
        link = f"--add-gnu-debuglink={self.symbols}"
        run(objcopy, "--strip-all", link, path, self.stripped)
        copy(self.container, OPS / "Containerfile", OPS / "pontoon-start", self.symbols)

    def write_share(self, share: Path) -> None:
        """The files for /usr/share."""
        run(*self.binary.command, "man-pages", share / "man/man1")
        run("gzip", "-9", "--no-name", *share.glob("man/man1/*"))
        for shell, path in COMPLETIONS.items():
            script = output(*self.binary.command, "completions", shell)
            write(share / path, f"{script}\n")
        doc = share / "doc/pontoon"
        copy(doc, ROOT / "README.md", ROOT / "CHANGELOG.md", ROOT / "docs")
        ops = ("compose.yaml", "grafana", "helm", "prometheus")
        copy(doc / "ops", *(ROOT / "ops" / name for name in ops))

    def write_tar(self, share: Path) -> None:
        with temporary_directory() as work:
            root = work / self.name
            copy(root, self.stripped, self.symbols, share)
            copy(root, OPS / "pontoon.toml", OPS / "pontoon.service")
            copy(root, ROOT / "LICENSE", ROOT / "README.md")
            normalize_modes(root)
            owner = ("--owner=0", "--group=0", "--numeric-owner")
            file = f"--file={self.directory / self.name}.tar.gz"
            run("tar", "--create", "--gzip", *owner, file, "-C", work, self.name)

    def write_deb(self, share: Path) -> None:
        architecture = "arm64"
        if self.binary.machine != "aarch64":
            architecture = output("dpkg", "--print-architecture")
        with temporary_directory() as root:
            copy(root / "usr", share)
            copy(root / "usr/bin", self.stripped)
            install(self.symbols, root / "usr/lib/debug/usr/bin" / self.symbols.name)
            install(ROOT / "LICENSE", root / "usr/share/doc/pontoon/copyright")
            copy(root / "lib/systemd/system", OPS / "pontoon.service")
            copy(root / "etc/pontoon", OPS / "pontoon.toml")
            for script in ("preinst", "postinst", "prerm", "postrm"):
                install(OPS / script, root / "DEBIAN" / script, 0o755)
            write(root / "DEBIAN/conffiles", "/etc/pontoon/pontoon.toml\n")
            control = CONTROL.format(
                version=self.version,
                architecture=architecture,
                kib=output("du", "-sk", "--apparent-size", root / "usr").split()[0],
                depends=", ".join(self._depends()),
            )
            write(root / "DEBIAN/control", control)
            normalize_modes(root)
            deb = self.directory / f"pontoon_{self.version}_{architecture}.deb"
            # gzip unpacks several times faster than xz, and Debian 11 cannot read zstd.
            output("dpkg-deb", "--root-owner-group", "-Zgzip", "--build", root, deb)

    def _depends(self) -> Iterator[str]:
        yield f"libc6 (>= {self.binary.newest_glibc()})"
        if self.binary.needs_libstdcxx():
            yield "libstdc++6"
        yield from ("libgcc-s1", "passwd", "init-system-helpers (>= 1.54)")

    def write_wheel(self) -> None:
        venv = CACHE / f"wheel-{WHEEL_VERSION}"
        run(CALL, "need_python_tools", venv, f"wheel=={WHEEL_VERSION}")
        # A manylinux tag promises nothing about the version of libstdc++.
        system = "linux"
        if not self.binary.needs_libstdcxx():
            system = f"manylinux_{self.binary.newest_glibc().replace('.', '_')}"
        module = ROOT / "python/pontoon"
        with temporary_directory() as root:
            copy(root / "pontoon", *module.glob("*.py"), module / "py.typed")
            copy(root / "pontoon/bin", self.stripped)
            info = root / f"pontoon-{self.version}.dist-info"
            copy(info / "licenses", ROOT / "LICENSE")
            write(info / "METADATA", wheel_metadata(self.version))
            platform = f"{system}_{self.binary.machine}"
            write(info / "WHEEL", WHEEL.format(platform=platform))
            write(info / "entry_points.txt", ENTRY_POINTS)
            normalize_modes(root)
            output(venv / "bin/wheel", "pack", "--dest-dir", self.directory, root)


def wheel_metadata(version: str) -> str:
    project = tomllib.loads((ROOT / "python/pyproject.toml").read_text())["project"]
    requirements = "".join(f"Requires-Dist: {it}\n" for it in project["dependencies"])
    return METADATA.format_map({**project, "version": version}) + requirements


def write_packages(path: Path, directory: Path) -> None:
    packages = Packages(Binary(path), directory)
    if path.is_relative_to(packages.container):
        fail(f"{path} would be overwritten: name another directory")
    packages.remove_earlier()
    packages.write_container()
    with temporary_directory() as work:
        share = work / "share"
        packages.write_share(share)
        packages.write_tar(share)
        packages.write_deb(share)
    packages.write_wheel()
    say(f"needs glibc {packages.binary.newest_glibc()}; in {directory}:")
    names = sorted(entry.name for entry in directory.glob("[!.]*"))
    du = ["du", "-h", "--apparent-size", "--", *names]
    for line in subprocess.check_output(du, cwd=directory, text=True).splitlines():
        print(f"    {line}", file=sys.stderr)


@contextmanager
def temporary_directory() -> Iterator[Path]:
    with TemporaryDirectory() as name:
        yield Path(name)


def copy(directory: Path, *sources: Path) -> None:
    """Copies files and trees into a directory, which is created if needed."""
    directory.mkdir(parents=True, exist_ok=True)
    run("cp", "-r", *sources, directory)


def install(source: Path, destination: Path, mode: int = 0o644) -> None:
    destination.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, destination)
    destination.chmod(mode)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, encoding="utf-8")


def normalize_modes(root: Path) -> None:
    """Makes a package independent of the umask of the checkout and of this process."""
    run("chmod", "-R", "u=rwX,go=rX", root)
