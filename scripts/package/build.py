"""Builds with the profile `dist`. As a program, this module is `./x build --dist`.

A binary needs the glibc of the machine that linked it, or a newer one. So on Debian it
is linked with the libraries of an old release, and statically with libstdc++. It then
runs on all systems since 2020.
"""

import os
import platform
import shutil
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

from ..common import (
    CACHE,
    LOCKED,
    ROOT,
    fail,
    need_debian_packages,
    output,
    run,
    run_main,
    say,
    succeeds,
    target_directory,
)
from .elf import ARM64

# The oldest release that the binary runs on.
OLDEST_DEBIAN = "bullseye"

APT_SOURCES = Path("/etc/apt/sources.list.d/debian.sources")

LIBRARIES = "usr/lib/x86_64-linux-gnu"

# Across crates only small functions are inlined: larger ones add a tenth to the size,
# for about 2 % of speed. Each crate inlines its own calls as usual.
INLINING = [
    "-Cllvm-args=-inlinedefault-threshold=20",
    "-Cllvm-args=-inlinehint-threshold=60",
]


def cargo_dist(target: str | None, flags: list[str], env: Mapping[str, str]) -> bool:
    """Builds the binary with these flags of rustc; true if that succeeds."""
    command = ["cargo", "rustc", "--profile", "dist", *LOCKED]
    command += ["--package", "pontoon", "--bin", "pontoon"]
    command += ["--target", target] if target else []
    command += ["--", *INLINING, *flags]
    # The standard output of `./x build` is only the path.
    done = subprocess.run(command, env=env, stdout=sys.stderr, check=False)
    return done.returncode == 0


def for_this_machine() -> Path:
    for_old_systems(None, os.environ)
    return target_directory() / "dist/pontoon"


def for_arm64() -> Path:
    target = "aarch64-unknown-linux-gnu"
    need_debian_packages(f"g++-{ARM64}")
    env = os.environ | {
        "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER": f"{ARM64}-gcc",
        "BINDGEN_EXTRA_CLANG_ARGS_aarch64_unknown_linux_gnu": f"-I/usr/{ARM64}/include",
    }
    # The crate compiles RocksDB itself: scripts/rocksdb.sh has the flags of x86-64.
    env.pop("ROCKSDB_LIB_DIR", None)
    env.pop("ROCKSDB_INCLUDE_DIR", None)
    if not (
        succeeds("rustup", "target", "add", target) and cargo_dist(target, [], env)
    ):
        fail("the build for arm64 failed (see above)")
    return target_directory() / target / "dist/pontoon"


def for_old_systems(target: str | None, env: Mapping[str, str]) -> None:
    flags = []
    if shutil.which("dpkg") and output("dpkg", "--print-architecture") == "amd64":
        sysroot = CACHE / f"{OLDEST_DEBIAN}-libraries"
        if sysroot.is_dir() or create_sysroot(sysroot):
            flags += link_flags(sysroot)
        else:
            say(
                f"the libraries of Debian {OLDEST_DEBIAN} could not be downloaded: "
                "the binary runs on systems like this one"
            )
        # Rust's linker for this platform can merge equal functions and strings.
        flags.append("-Clink-arg=-Wl,--icf=all,-O2")
    if not cargo_dist(target, flags, env):
        fail(
            "the build failed (see above); "
            "if the linker misses a function of glibc, see scripts/old-glibc.c"
        )


def link_flags(sysroot: Path) -> list[str]:
    # GCC searches this machine's libraries and start files before those of a sysroot,
    # so -L and -B name the old ones too.
    return [
        f"-Lnative={sysroot}/links",
        f"-Lnative={sysroot / LIBRARIES}",
        f"-Clink-arg=-B{sysroot / LIBRARIES}",
        f"-Clink-arg=--sysroot={sysroot}",
        f"-Clink-arg={ROOT}/scripts/old-glibc.c",
    ]


def create_sysroot(sysroot: Path) -> bool:
    """Unpacks the old libraries; false if they cannot be downloaded."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=CACHE) as name:
        work, root = Path(name), Path(name, "root")
        if not download_old_libraries(work):
            return False
        # Searched before the system's directories, where libstdc++ is a shared library.
        links = root / "links"
        links.mkdir(parents=True)
        for deb in sorted(work.glob("*.deb")):
            run("dpkg-deb", "--extract", deb, root)
        libstdcxx = output("c++", "-print-file-name=libstdc++.a")
        (links / "libstdc++.a").symlink_to(libstdcxx)
        (links / "libgcc_s.so.1").symlink_to("../lib/x86_64-linux-gnu/libgcc_s.so.1")
        # Absolute links would lead to this machine's libraries.
        for link in [*root.glob(f"{LIBRARIES}/*.so"), *root.glob("lib64/*")]:
            if link.is_symlink() and link.readlink().is_absolute():
                inside = (root / link.readlink().relative_to("/")).resolve()
                link.unlink()
                link.symlink_to(os.path.relpath(inside, link.parent.resolve()))
        root.rename(sysroot)
    return True


def download_old_libraries(work: Path) -> bool:
    """Uses this machine's mirror, with a separate state of apt: installs nothing."""
    release = platform.freedesktop_os_release().get("VERSION_CODENAME")
    if not release or not APT_SOURCES.is_file():
        return False
    for part in ("sources", "state/lists/partial", "cache/archives/partial"):
        (work / part).mkdir(parents=True)
    sources = APT_SOURCES.read_text().replace(f"{release}-updates", "")
    (work / "sources/old.sources").write_text(sources.replace(release, OLDEST_DEBIAN))
    apt = [
        "apt-get",
        "-oDir::Etc::sourcelist=/dev/null",
        f"-oDir::Etc::sourceparts={work}/sources",
        f"-oDir::State={work}/state",
        "-oDir::State::status=/dev/null",
        f"-oDir::Cache={work}/cache",
    ]
    try:
        for step in (["update"], ["download", "libc6", "libc6-dev", "libgcc-s1"]):
            subprocess.run([*apt, *step], cwd=work, capture_output=True, check=True)
    except subprocess.CalledProcessError:
        return False
    return True


if __name__ == "__main__":
    run_main(lambda _: print(for_this_machine()))
