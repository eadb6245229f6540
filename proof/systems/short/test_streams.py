"""A few seeded topologies give the results of Java's Kafka Streams, or of a plain computation."""

import os
import unittest
from pathlib import Path

from differential.run import compare
from harness.launcher import KLAMM

PROGRAM = Path(os.environ.get("KLAMM_STREAMS_EXAMPLES", Path(KLAMM).parent / "examples"), "differential").absolute()
# Release 0.3.0 fails on the first three. Choose the seeds again when the generator changes.
SEEDS = {
    3: "a filtered record from the future",
    7: "filtered heartbeats whose clock is ahead",
    8: "a bounded suppress buffer on a backlog",
    5: "three partitions and a restart",
    11: "windows before and after a repartition topic",
}
RULES = 5


class Streams(unittest.TestCase):
    def test_seeded_topologies_give_the_expected_results(self):
        summary = compare(PROGRAM, SEEDS)
        self.assertEqual(summary.failed, [])
        self.assertEqual(len(summary.applied), RULES, f"some rules were never applied: {summary.applied}")
