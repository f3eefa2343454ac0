"""`./x package --tuned`: profile-guided optimization (PGO).

An instrumented binary counts its branches and calls during `bench/run train`. The second
build uses these profiles: LLVM's for the crates, GCC's for RocksDB. Hot code is compiled
for speed, and the rest for size.
"""

import os
import shutil
from pathlib import Path

from ..common import (
    CALL,
    fail,
    output,
    run,
    rustc_property,
    say,
    succeeds,
    target_directory,
)
from .build import cargo_dist, for_old_systems

# With an explicit target, Cargo does not pass RUSTFLAGS to build scripts and macros.
TARGET = "x86_64-unknown-linux-gnu"

# Functions that cost users time, but that the training does not call. They are left out
# of the profile, and so are compiled as in `./x package`.
UNTRAINED = [
    *("coprocessor", "tipb", "regex", "aho_corasick", "jiff", "encoding_rs"),
    *("rustls", "pontoon_encryption", "aes", "sm4", "pontoon_access"),
    *("pontoon_feed", "cdcpb"),
]

# The code with this part of all counts, in millionths, is compiled for speed. By default
# all code that ran twice is, and the binary grows.
HOT_CUTOFF = 999_000


class Build:
    def __init__(self) -> None:
        self.directory = target_directory() / "tuned"
        self.built = self.directory / TARGET / "dist/pontoon"
        self.instrumented = self.directory / "counting"
        self.counts = self.directory / "counts"
        # GCC finds the counts of static functions by the path of their file, so both
        # builds of RocksDB happen in this directory.
        self.rocksdb = self.directory / "rocksdb"
        self.sources = output(CALL, "rocksdb_sources")
        self.env = os.environ | {
            "CARGO_TARGET_DIR": str(self.directory),
            "ROCKSDB_INCLUDE_DIR": f"{self.sources}/rocksdb/include",
        }

    def instrument(self) -> None:
        library = self.directory / f"counting-rocksdb-{output(CALL, 'rocksdb_version')}"
        if not library.is_dir():
            remove(self.rocksdb)
            self._compile_rocksdb("-fprofile-generate", "-fprofile-update=atomic")
            self.rocksdb.rename(library)
        env = self._cargo_env(library, f"-Cprofile-generate={self.counts}")
        # In an instrumented binary rustc keeps unused functions, including those that
        # need the omitted parts of RocksDB.
        if not cargo_dist(TARGET, ["-lgcov", "-Clink-arg=-Wl,--gc-sections"], env):
            fail("the build failed (see above)")
        shutil.copy(self.built, self.instrumented)

    def train(self) -> None:
        remove(self.counts)
        remove(self.rocksdb)
        env = self.env | {"PONTOON": str(self.instrumented)}
        if not succeeds("bench/run", "train", env=env):
            fail("the training failed (see above)")
        if not any(self.rocksdb.glob("units/*.gcda")):
            fail("the training left no profile of RocksDB")

    def optimize(self, profdata: str) -> Path:
        self._compile_rocksdb("-fprofile-use")
        merged = self.directory / "crates.profdata"
        skip = "|".join(UNTRAINED)
        run(profdata, "merge", "--no-function", skip, "--output", merged, self.counts)
        cutoff = f"-Cllvm-args=-profile-summary-cutoff-cold={HOT_CUTOFF}"
        flags = f"-Cprofile-use={merged} {cutoff}"
        for_old_systems(TARGET, self._cargo_env(self.rocksdb, flags))
        return Path(shutil.copy(self.built, self.directory / "pontoon"))

    def _compile_rocksdb(self, *flags: str) -> None:
        if not succeeds(CALL, "compile_rocksdb", self.sources, self.rocksdb, *flags):
            fail("RocksDB could not be compiled (see above)")

    def _cargo_env(self, rocksdb: Path, flags: str) -> dict[str, str]:
        rustflags = f"{os.environ.get('RUSTFLAGS', '')} {flags}"
        return self.env | {"ROCKSDB_LIB_DIR": str(rocksdb), "RUSTFLAGS": rustflags}


def build() -> Path:
    profdata = find_profdata()
    steps = Build()
    say("step 1 of 3: an instrumented binary")
    steps.instrument()
    say("step 2 of 3: the training")
    steps.train()
    say("step 3 of 3: the optimized binary")
    return steps.optimize(profdata)


def find_profdata() -> str:
    """The tool that merges LLVM's profiles, whose format depends on LLVM's version."""
    sysroot = output("rustc", "--print", "sysroot")
    version = rustc_property("LLVM version").split(".")[0]
    of_rustup = f"{sysroot}/lib/rustlib/{TARGET}/bin/llvm-profdata"
    of_debian = f"llvm-profdata-{version}"
    if found := shutil.which(of_rustup) or shutil.which(of_debian):
        return found
    succeeds(CALL, "need_debian_packages", f"llvm-{version}")
    return shutil.which(of_debian) or fail(
        f"--tuned needs llvm-profdata of LLVM {version}: rustup component add llvm-tools"
    )


def remove(directory: Path) -> None:
    if directory.exists():
        shutil.rmtree(directory)
