"""Runs tests as unittest does, but never passes without testing.

usage: python3 -m harness NAME..

A NAME is a package (`backup`), a module (`backup.test_topics`), a class or a test. The run fails if a name has no
tests, and if a test is skipped that allowed-skips.txt does not list with the same reason.
"""

import sys
import unittest
from pathlib import Path

SYSTEMS = Path(__file__).resolve().parents[1]


class PromptResult(unittest.TextTestResult):
    """Also prints each failure when its test ends, because a suite can run for an hour."""

    printed_errors = 0
    printed_failures = 0

    def stopTest(self, test: unittest.TestCase) -> None:
        super().stopTest(test)
        self.printErrorList("ERROR", self.errors[self.printed_errors :])
        self.printErrorList("FAIL", self.failures[self.printed_failures :])
        self.printed_errors = len(self.errors)
        self.printed_failures = len(self.failures)


def allowed_skips() -> set[tuple[str, str]]:
    """Returns pairs of a test's name and the reason that it gives."""
    lines = (SYSTEMS / "allowed-skips.txt").read_text().splitlines()
    entries = (line.partition(": ") for line in lines if line and not line.startswith("#"))
    return {(test, reason) for test, _, reason in entries}


def faults(result: unittest.TestResult, allowed: set[tuple[str, str]]) -> list[str]:
    """Returns the reasons why a run is not green although unittest reports success."""
    found = [
        f"{test.id()} was skipped, and allowed-skips.txt does not list it: {reason}"
        for test, reason in result.skipped
        if (test.id(), reason) not in allowed
    ]
    found += [f"{test.id()} is marked as an expected failure" for test, _ in result.expectedFailures]
    if result.testsRun <= len(result.skipped):
        found.append("no test has run")
    return found


def load(name: str) -> unittest.TestSuite:
    loader = unittest.TestLoader()
    if (SYSTEMS / name).is_dir():
        suite = loader.discover(str(SYSTEMS / name), top_level_dir=str(SYSTEMS))
    else:
        suite = loader.loadTestsFromName(name)
    if not suite.countTestCases():
        sys.exit(f"{name} has no tests")
    return suite


def main() -> None:
    if not sys.argv[1:]:
        sys.exit(__doc__)
    suite = unittest.TestSuite(map(load, sys.argv[1:]))
    # The stubs of unittest make a result generic in its stream, which a subclass cannot say at run time.
    runner = unittest.TextTestRunner(verbosity=2, buffer=True, resultclass=PromptResult)  # type: ignore[arg-type]
    result = runner.run(suite)
    if found := faults(result, allowed_skips()):
        sys.exit("\n".join(found))
    sys.exit(not result.wasSuccessful())


if __name__ == "__main__":
    main()
