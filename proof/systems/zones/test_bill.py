"""The commands of the manual's page on zones, and the console's page of the cost. Needs root."""

import os
import re
import sys
import unittest
from contextlib import ExitStack

from harness.launcher import KLAMM, Process, address, http, run
from harness.nodes import blocks
from harness.waiting import until
from zones.cluster import BOOTSTRAP, IDS, RELAY, Cluster


def monthly_cost(bill):
    return float(re.search(r"^clicks .* ~?([\d.]+)$", bill, re.MULTILINE)[1])


class Bill(unittest.TestCase):
    def test_the_manuals_commands_lower_the_bill(self):
        cluster = Cluster(self.enterContext(ExitStack()))
        (cluster.work / "klamm").symlink_to(KLAMM)
        environment = os.environ | {"PATH": f"{cluster.work}:{os.environ['PATH']}", "KLAMM_BOOTSTRAP": BOOTSTRAP}
        for topic, rate in {"clicks": 15e6, "orders": 3e5}.items():
            cluster.create(topic, IDS, "retention.bytes=100000000", "segment.bytes=50000000")
            cluster.zones[1].spawn(topic, sys.executable, "-m", "zones.load", topic, rate, has_input=True)
        cluster.zones[2].spawn("consumer", "sh", "-c", f"exec {KLAMM} consume clicks -b {BOOTSTRAP} >/dev/null")
        measure, relay = blocks("zones.md")

        before = run("sh", "-c", measure, environment=environment)
        print(before)
        self.assertRegex(before, rf"clicks +[\d.]+ +{RELAY}=true")
        self.assertRegex(before, r"clicks +[\d.]+ +client.rack on its consumers.* \(an estimate\)")
        self.assertRegex(before, r"orders +0.00 +relaying it would not pay")
        promised = float(re.search(rf"clicks +([\d.]+) +{RELAY}", before)[1])

        run("sh", "-c", relay, environment=environment)
        until(lambda: cluster.json("cluster", "cost", "--over", "3s")["total"]["relayed"] > 25e6, what="the relay")
        saved = monthly_cost(before) - monthly_cost(cluster.klamm("cluster", "cost", "--over", "30s"))
        self.assertAlmostEqual(saved / promised, 1, delta=0.1)

        listener = address()
        console = Process(cluster.work / "console.log", [KLAMM, "console", "--listen", listener, "-b", BOOTSTRAP])
        self.addCleanup(console.end)
        page = until(lambda: http("GET", f"http://{listener}/cost")[1], lambda it: "clicks" in it, what="the page")
        self.assertIn("client.rack on its consumers", page)
        self.assertIn("A price is wrong", http("GET", f"http://{listener}/cost?gb=0,02")[1])
        with self.assertRaisesRegex(OSError, "own topics"):
            cluster.klamm("topic", "create", "__own", "--config", f"{RELAY}=true")
