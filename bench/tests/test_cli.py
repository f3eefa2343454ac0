import inspect
import io
import re
import sys
import unittest
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

from benchmark.cli import parse
from benchmark.process import BenchmarkError
from benchmark.session import ROOT
from benchmark.table import SCENARIOS


class Table(unittest.TestCase):
    def test_each_function_takes_the_arguments_of_its_row(self) -> None:
        for name, scenario in SCENARIOS.items():
            with self.subTest(name):
                keys = {argument.key: None for argument in scenario.arguments}
                inspect.signature(scenario.run).bind("session", **keys)

    def test_the_docs_name_exactly_the_scenarios_of_the_table(self) -> None:
        pages = [ROOT / "README.md", *(ROOT / "docs").rglob("*.md")]
        form = re.compile(r"`(?:\./x\s+bench|bench/run)\s+([a-z][a-z-]*)")
        named = {name for page in pages for name in form.findall(page.read_text())}
        self.assertEqual(named, set(SCENARIOS))

    def test_the_help_lists_every_scenario(self) -> None:
        with redirect_stdout(io.StringIO()) as text, self.assertRaises(SystemExit):
            parse([])
        for name in SCENARIOS:
            self.assertRegex(text.getvalue(), rf"\n +{name}\s")


class Arguments(unittest.TestCase):
    def test_quick_shrinks_only_the_defaults(self) -> None:
        full = {"seconds": 60, "keys": 20_000, "retention": 20}
        self.assertEqual(parse(["gc", "60"])[1:], (False, full))
        quick = {"seconds": 60, "keys": 2000, "retention": 2}
        self.assertEqual(parse(["gc", "60", "--quick"])[1:], (True, quick))

    def test_a_list_has_a_default(self) -> None:
        self.assertEqual(parse(["cores"])[2]["nodes"], [1, 3])
        self.assertEqual(parse(["cores", "3"])[2]["nodes"], [3])

    def test_a_binary_must_be_executable(self) -> None:
        given = parse(["against", sys.executable])[2]
        self.assertEqual(given["program"], Path(sys.executable))
        self.assertFalse(parse(["coprocessor"])[2]["program"])
        with self.assertRaisesRegex(BenchmarkError, "not an executable"):
            parse(["against", str(ROOT)])

    def test_bad_values_are_refused(self) -> None:
        for line in ("txn", "size 999", "cores 2", "etcd 2", "gc x", "tikv 2379 1"):
            with (
                self.subTest(line),
                redirect_stderr(io.StringIO()),
                self.assertRaises(SystemExit) as raised,
            ):
                parse(line.split())
            self.assertEqual(raised.exception.code, 2)
