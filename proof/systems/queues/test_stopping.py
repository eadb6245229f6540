"""`klamm broker may-stop --wait`, which the chart's pods run before they stop."""

import json

from harness.launcher import KLAMM
from harness.waiting import until
from queues.case import Case


class Stopping(Case):
    def test_a_voter_that_was_killed_a_moment_ago_does_not_count(self) -> None:
        self.start(count=3)
        leader = json.loads(self.sh("klamm quorum describe --json"))["leader"]
        victim = 3 if leader == 2 else 2
        self.nodes[victim - 1].end()
        self.assertIn("metadata quorum", self.sh("klamm broker may-stop 1", 1))

    def test_a_node_waits_only_for_others_that_can_catch_up(self) -> None:
        self.start(count=3)
        self.sh("klamm topic create mails --replica-assignment 1:2:3 --config min.insync.replicas=2")
        self.stop(self.nodes[2])
        until(lambda: not self.sh("klamm broker may-stop 2", None), what="a refusal")

        self.sh("klamm broker may-stop 2 --wait 1s", 1)
        waiting = self.spawn("may-stop", KLAMM, "broker", "may-stop", "2", "--wait=1h")
        waiting.wait_for("waiting: .*mails-0 would be below min.insync.replicas")
        self.addCleanup(self.nodes[2].again().end)
        self.assertEqual(waiting.wait(120), 0, waiting.log())
        self.assertIn("node 2 may be stopped now", waiting.log())

        # No wait gives this partition a second replica.
        self.sh("klamm topic create single --replica-assignment 2")
        until(lambda: not self.sh("klamm broker may-stop 2", None), what="a refusal")
        self.assertIn("the only in-sync replica of single-0", self.sh("klamm broker may-stop 2 --wait 1h", 1))
