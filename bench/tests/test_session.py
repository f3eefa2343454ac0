import sys
import tempfile
import unittest
from pathlib import Path

from benchmark.cluster import wait_until_ready
from benchmark.process import BenchmarkError, wait_until
from benchmark.session import Session


class Processes(unittest.TestCase):
    def setUp(self) -> None:
        self.parent = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_a_failure_leaves_no_process_and_no_file(self) -> None:
        script = "import time; print('ready now', flush=True); time.sleep(60)"
        with self.assertRaises(BenchmarkError), Session(self.parent, False) as session:
            child = session.spawn(sys.executable, "-c", script)
            wait_until_ready(child)
            self.assertGreater(child.cpu_seconds(), 0)
            self.assertGreater(child.memory_mib(), 1)
            wait_until("nothing", lambda: False, 0)
        self.assertFalse(child.is_running())
        self.assertEqual(list(self.parent.iterdir()), [])

    def test_a_server_that_exits_is_reported_with_its_log(self) -> None:
        with Session(self.parent, False) as session:
            child = session.spawn(sys.executable, "-c", "exit('bad ' + 'config')")
            with self.assertRaisesRegex(BenchmarkError, "status 1\nbad config"):
                wait_until_ready(child)
