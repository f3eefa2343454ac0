"""Reads nextest's report: adds each failed test to the list of scripts/steps.sh, and prints the sum.

python3 scripts/failed_tests.py STEP REPORT LIST [FLAG...]

The flags are those that `./x test` needs to run a test of this step again.
"""

import re
import sys
from pathlib import Path
from xml.etree import ElementTree

# A seeded test says how to repeat its failure, or at least names the seed.
AGAIN = re.compile(r"again[^:\n]*: (.*\./x .*\S)")
SEED = re.compile(r"\bseed[ =:]+(\d+)", re.IGNORECASE)


def selection(program: str) -> str:
    """The flags for one of nextest's programs: `CRATE`, `CRATE::bin/NAME` or `CRATE::TEST`."""
    crate, _, target = program.partition("::")
    if not target:
        return f"-p {crate} --lib"
    if target.startswith("bin/"):
        return f"-p {crate} --bins"
    return f"-p {crate} --test {target}"


def row(step: str, case: ElementTree.Element, flags: list[str]) -> str:
    program, name = case.attrib["classname"], case.attrib["name"]
    output = "\n".join(case.itertext())
    # The lines before the panic may be about seeds that passed.
    cause = output[max(output.find("panicked at"), 0) :]
    told = AGAIN.search(cause)
    alone = " ".join([f"./x test {selection(program)} -- --exact {name}", *flags])
    seed = SEED.search(told[1] if told else cause)
    again = told[1] if told else alone
    return f"{step}\t{program} {name}\t{seed[1] if seed else '-'}\t{again}\n"


def has_failed(case: ElementTree.Element) -> bool:
    return any(part.tag in ("failure", "error") for part in case)


def main() -> None:
    step, report, failures, *flags = sys.argv[1:]
    cases = list(ElementTree.parse(report).iter("testcase"))
    failed = [case for case in cases if has_failed(case)]
    with Path(failures).open("a", encoding="utf-8") as rows:
        rows.writelines(row(step, case, flags) for case in failed)
    print(f"{step}: {len(cases) - len(failed)} passed, {len(failed)} failed")


if __name__ == "__main__":
    main()
