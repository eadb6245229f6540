"""The commands of the manual's page on zones, and the console's page of the cost. Needs root."""

import json
import os
import re
import subprocess
import sys
import unittest
from contextlib import ExitStack

from backup.records import write
from harness.launcher import KLAMM, Process, address, http, run
from harness.nodes import blocks
from harness.waiting import until
from zones.cluster import BOOTSTRAP, IDS, RELAY, Changes, Cluster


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
        measure, relay = blocks("guides/operate/zones.md")

        before = run("sh", "-c", measure, environment=environment)
        print(before)
        self.assertRegex(before, rf"clicks +[\d.]+ +{RELAY}=true")
        self.assertRegex(before, r"clicks +[\d.]+ +client.rack on its consumers.* \(an estimate\)")
        self.assertRegex(before, r"orders +0.00 +relaying it through the object store would not pay")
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
        with self.assertRaisesRegex(OSError, "internal topics"):
            cluster.klamm("topic", "create", "__own", "--config", f"{RELAY}=true")


class LastBrokerWithoutRack(Cluster):
    def changes(self, zone):
        return Changes({"broker.rack": None} if zone.id == IDS[-1] else {})


class Edges(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = LastBrokerWithoutRack(cls.enterClassContext(ExitStack()))

    def costs(self):
        """The command fails for the broker without a rack, after it has printed the bill."""
        command = [KLAMM, "cluster", "cost", "--over", "0s", "--json", "-b", BOOTSTRAP]
        bill = json.loads(subprocess.run(command, capture_output=True, check=False).stdout)
        return {cost["topic"]: cost for cost in bill["topics"]}

    def test_a_follower_without_a_rack_is_estimated(self):
        self.cluster.create("plain", (1,))
        write(BOOTSTRAP, "plain", ["v" * 10_000])
        labels = "klamm_rack_bytes_total", 'topic="plain"', 'traffic="replicated"'
        unknown, across = (self.cluster.metric(*labels, f'route="{it}"') for it in ("unknown", "other_rack"))
        self.assertEqual(unknown, across)
        replicated = self.costs()["plain"]["replicated"]
        self.assertAlmostEqual(replicated["estimated"] / replicated["measured"], 1 / 2)

    def test_a_deleted_topic_keeps_its_requests(self):
        self.cluster.create("gone", (1,), f"{RELAY}=true")

        def is_relayed():
            write(BOOTSTRAP, "gone", ["v" * 150_000])
            return self.costs()["gone"]["relayed"] > 0

        until(is_relayed, what="the relay")
        self.cluster.klamm("topic", "delete", "gone")
        costs = until(self.costs, lambda it: not {"gone", "(hidden)"} & it.keys(), what="the deletion")
        self.assertEqual([topic for topic, cost in costs.items() if cost["relayed"]], ["(deleted)"])

    def test_a_wrong_price_can_be_corrected_in_the_form(self):
        listener = address()
        console = Process(self.cluster.work / "console.log", [KLAMM, "console", "--listen", listener, "-b", BOOTSTRAP])
        self.addCleanup(console.end)
        status, page = until(lambda: http("GET", f"http://{listener}/cost?gb=0,02"), what="the page")
        self.assertEqual(status, 400)
        self.assertRegex(page, 'Invalid price.*<input name="gb" value="0,02"')

    def test_a_producer_warns_only_of_a_partitioner_without_a_rack(self):
        self.cluster.create("lines", (1,))
        for setting, warns in {"client.rack=zone-1": False, "partitioner.rack.aware=true": True}.items():
            command = [KLAMM, "produce", "lines", "--property", setting, "-b", BOOTSTRAP]
            done = subprocess.run(command, input="v\n", capture_output=True, text=True, check=True)
            self.assertEqual("partitioner.rack.aware" in done.stderr, warns, done.stderr)
