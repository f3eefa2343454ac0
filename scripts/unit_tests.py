"""Runs unittest, and ends with the line that .ci/run sums.

python3 -m scripts.unit_tests STEP [ARGUMENT OF UNITTEST...]
"""

import sys
import unittest


def main() -> None:
    step, *arguments = sys.argv[1:]
    result = unittest.main(None, argv=["unittest", *arguments], exit=False).result
    broken = [test for test, _ in result.failures + result.errors]
    broken += result.unexpectedSuccesses
    # Each failed subtest has an entry, and its test counts once.
    failed = len({getattr(test, "test_case", test).id() for test in broken})
    passed = max(result.testsRun - len(result.skipped) - failed, 0)
    print(f"{step}: {passed} passed, {failed} failed")
    # A run that finds no test has failed too.
    sys.exit(0 if passed and not failed else 1)


if __name__ == "__main__":
    main()
