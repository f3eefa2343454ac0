"""`./x fuzz`: libFuzzer looks for events that make a node of the Raft core panic.

cargo-fuzz needs a nightly compiler. FLAGS make the stable compiler do the same work:
count edges and show comparisons to the fuzzer. There is no address sanitizer, because
our crates have no unsafe code.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

from .common import LOCKED, fail, run_main, rustc_property, say, target_directory

FLAGS = [
    "-Cpasses=sancov-module",
    "-Ccodegen-units=1",
    "--cfg fuzzing",
    "-Cllvm-args=-sanitizer-coverage-level=4",
    "-Cllvm-args=-sanitizer-coverage-trace-compares",
    "-Cllvm-args=-sanitizer-coverage-inline-8bit-counters",
    "-Cllvm-args=-sanitizer-coverage-pc-table",
]

INPUT_BYTES_MAX = 2000

# An input that runs longer counts as an endless loop.
TIMEOUT = "-timeout=10"

# libFuzzer prints a line for each new edge. Its periodic status lines are enough.
NOISE = re.compile(
    rb"^#[0-9]+\s+(NEW|REDUCE|RELOAD)|NEW_FUNC|Failed to find function|# Uses:|^######"
)


def build() -> Path:
    # With --target, Cargo does not pass the flags to build scripts.
    target = rustc_property("host")
    command = ["cargo", "build", "--release", "--quiet", *LOCKED]
    command += ["--manifest-path", "fuzz/Cargo.toml", "--target", target]
    subprocess.run(command, env=os.environ | {"RUSTFLAGS": " ".join(FLAGS)}, check=True)
    return target_directory() / target / "release/step"


def search(fuzzer: Path, minutes: int) -> None:
    corpus = target_directory().parent / "fuzz-corpus/step"
    found = target_directory().parent / "fuzz-found"
    corpus.mkdir(parents=True, exist_ok=True)
    found.mkdir(exist_ok=True)
    inputs = sum(path.is_file() for path in corpus.rglob("*"))
    say(f"fuzzing for {minutes} minutes, starting from {inputs} inputs in {corpus}")
    command = [
        str(fuzzer),
        f"-max_total_time={minutes * 60}",
        f"-max_len={INPUT_BYTES_MAX}",
        TIMEOUT,
        "-len_control=20",
        f"-artifact_prefix={found}/",
        "-print_final_stats=1",
        str(corpus),
    ]
    if run_without_noise(command) != 0:
        if files := list(found.iterdir()):
            say(f"replay it: ./x fuzz {max(files, key=os.path.getmtime)}")
        fail("an input failed")
    say("nothing found")


def run_without_noise(command: list[str]) -> int:
    process = subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    try:
        for line in process.stdout or ():
            if not NOISE.search(line):
                sys.stdout.buffer.write(line)
                sys.stdout.buffer.flush()
        return process.wait()
    finally:
        process.terminate()


def main(arguments: list[str]) -> None:
    minutes, files = "10", arguments
    if arguments[:1] == ["--minutes"]:
        minutes, files = "".join(arguments[1:2]), arguments[2:]
    if not re.fullmatch("[0-9]+", minutes):
        fail(f"minutes are a whole number, not '{minutes}'")
    fuzzer = build()
    if files:
        env = os.environ | {"PONTOON_FUZZ_SHOW": "1"}
        os.execve(fuzzer, [str(fuzzer), TIMEOUT, *files], env)
    search(fuzzer, int(minutes))


if __name__ == "__main__":
    run_main(main)
