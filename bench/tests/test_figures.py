import io
import json
import tempfile
import unittest
from contextlib import redirect_stdout
from pathlib import Path
from unittest import mock

from benchmark import kvbench, report
from benchmark.cluster import BenchResult, Target
from benchmark.kvbench import Load, Result
from benchmark.process import BenchmarkError
from benchmark.scenarios import http
from benchmark.scenarios.bulk import write_csv
from benchmark.scenarios.compare import Comparison
from benchmark.scenarios.cores import Consumer, bottlenecks


class Clients(unittest.TestCase):
    def test_a_load_names_only_the_flags_that_are_set(self) -> None:
        flags = Load("raw", "put", 64, 10, size=8).flags(Target(["a:1", "b:2"], [7, 8]))
        expected = (
            "-kind=raw -op=put -clients=64 -ops=64 -size=8 -addr=a:1,b:2 -pids=7,8"
        )
        self.assertEqual(flags, expected.split())

    def test_a_row_of_kvbench_gives_the_cost_of_an_operation(self) -> None:
        row = "raw put 64 100 1000 9000 1.5 4.25 0.02 {} 0.1 0 0\n".replace(" ", "\t")
        self.assertEqual(Result.parse(row.format(50_000)), Result(4.25, 20))
        with self.assertRaises(BenchmarkError):
            Result.parse(row.format(0))

    def test_a_mixed_load_has_the_latencies_of_its_slower_call(self) -> None:
        calls = [{"p50_ms": 1, "p99_ms": p99, "max_ms": 9} for p99 in (2, 5)]
        totals = {"operations": 6, "seconds": 2, "per_second": 3, "latencies": calls}
        self.assertEqual(BenchResult.parse(json.dumps(totals)), (6, 2, 3, 1, 5, 9))

    def test_an_unsorted_file_has_each_key_once(self) -> None:
        file = Path(self.enterContext(tempfile.TemporaryDirectory())) / "rows.csv"
        write_csv(file, 50, is_sorted=False)
        rows = file.read_text().splitlines()[1:]
        keys = [row.split(",")[0] for row in rows]
        self.assertNotEqual(keys, sorted(keys))
        self.assertEqual(sorted(keys), [f"user:{number:011}" for number in range(50)])
        self.assertEqual({len(row) for row in rows}, {101})


class Statistics(unittest.TestCase):
    def test_numbers_keep_three_digits(self) -> None:
        texts = [report.number(it) for it in (0.0141, -2.5, 12.34, 810_000.4, 0.0, 7)]
        self.assertEqual(texts, ["0.0141", "-2.50", "12.3", "810,000", "0", "7"])

    def test_the_interval_is_students(self) -> None:
        self.assertEqual(report.ratio_with_interval([0.5]), "0.500")
        self.assertEqual(report.ratio_with_interval([1, 2, 4]), "2.000 (0.36 to 11.18)")

    def test_results_keep_their_side_when_the_order_changes(self) -> None:
        def run(_: object, targets: list[Target], __: Load) -> list[Result]:
            return [Result(0, target.pids[0]) for target in targets]

        comparison, targets = (
            Comparison(mock.Mock()),
            [Target([], [1]), Target([], [2])],
        )
        with mock.patch.object(kvbench, "run_together", run):
            for turn in range(2):
                comparison.run_round(targets, {"get": Load("raw", "get")}, turn)
        self.assertEqual(comparison.results["get"], [[(0, 1), (0, 2)]] * 2)

    def test_alternating_rounds_hold_the_median_ratio_against_its_limit(self) -> None:
        for limit, verdict in ((2, "within"), (1.9, "ABOVE")):
            # Both sides draw from one list, so the order of their calls matters.
            measure = mock.Mock(side_effect=[10, 20, 30, 20, 10, 90])
            with redirect_stdout(io.StringIO()) as text:
                http.compare(("base", "other"), measure, measure, 3, limit)
            self.assertRegex(text.getvalue(), r"base +10 .*\nother +30 ")
            self.assertIn(f"2.00 (rounds: 1.50 to 9.00); {verdict}", text.getvalue())

    def test_the_network_threads_do_not_limit_the_cores(self) -> None:
        busy = {
            Consumer("network", "edge", "1"): 9.0,
            Consumer("thread", "log", "2"): 1.0,
            Consumer("lock", "shard", "3"): 0.5,
        }
        idle = {Consumer("thread", "log", "4"): 2.0}
        self.assertEqual(bottlenecks([idle, busy]), (90, 10, 5, 10, "log, shard"))
