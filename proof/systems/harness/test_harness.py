"""The harness itself: a skip is not green, a wait ends with a reason, and a port belongs to one program."""

import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness.__main__ import faults
from harness.launcher import PORTS, Process, run, scratch
from harness.waiting import until


def result_of(*tests):
    return unittest.TestSuite(map(unittest.FunctionTestCase, tests)).run(unittest.TestResult())


def passes():
    pass


def skips():
    raise unittest.SkipTest("no server")


class Harness(unittest.TestCase):
    def test_a_skip_fails_unless_it_is_listed_with_its_reason(self):
        result = result_of(passes, skips)
        self.assertEqual(faults(result, {("skips", "no server")}), [])
        self.assertEqual(len(faults(result, {("skips", "another reason"), ("passes", "no server")})), 1)

    def test_a_run_of_allowed_skips_alone_fails(self):
        self.assertEqual(faults(result_of(skips), {("skips", "no server")}), ["no test has run"])

    def test_a_wait_fails_with_its_last_error(self):
        with self.assertRaisesRegex(AssertionError, "for the moon; .* false failed"):
            until(lambda: run("false"), seconds=0, what="the moon", pause=0)

    def test_a_process_that_ends_is_not_waited_for(self):
        process = Process(scratch() / "log", ["sh", "-c", "echo no disk; exit 3"])
        with self.assertRaisesRegex(AssertionError, "ended with 3\nno disk"):
            process.wait_for("is ready")

    def test_a_broken_invariant_fails_the_program_although_nobody_has_looked(self):
        command = ["sh", "-c", "echo an invariant is broken; echo two leaders"]
        program = f"from harness.launcher import Process, scratch; Process(scratch() / 'log', {command}).wait()"
        with self.assertRaisesRegex(OSError, "an invariant is broken\ntwo leaders"):
            run(sys.executable, "-c", program)

    def test_another_program_does_not_get_a_reserved_port(self):
        own = next(PORTS)
        other = run(sys.executable, "-c", "from harness.launcher import PORTS; print(*(next(PORTS) for _ in range(9)))")
        self.assertNotIn(str(own), other.split())

    def test_threads_reserve_ports_side_by_side(self):
        with ThreadPoolExecutor(8) as pool:
            ports = set(pool.map(lambda _: next(PORTS), range(32)))
        self.assertEqual(len(ports), 32)
