"""An exact mirror in zone 1 reads a follower that stalls. Its topic is led from zone 2. Needs root."""

import json
import re
import subprocess
import time
import unittest
from contextlib import ExitStack

from confluent_kafka import Consumer, TopicPartition

from backup.records import values, write
from harness.launcher import KLAMM, properties, run
from harness.waiting import becomes, until
from zones.cluster import BOOTSTRAP, CLIENT_PORT, REPLICATION_PORT, Changes, Cluster

TOPIC = "orders"
# The mirror reads this topic from its leader, and so keeps hearing from the source.
OTHER_TOPIC = "near"
# Only the broker of zone 3 has this topic.
FAR_TOPIC = "far"
TARGET = "10.0.0.1:7092"
EARLY, LATE = ["a", "b"], ["c", "d", "e"]
# The mirror records its progress so often after the late records, before the source is lost.
RECORDINGS = 3


class ImpatientCluster(Cluster):
    def changes(self, zone):
        return Changes({"replica.lag.time.max.ms": 3000})


class StalledFollower(unittest.TestCase):
    def setUp(self):
        self.cluster = ImpatientCluster(self.enterContext(ExitStack()))
        self.zone, work = self.cluster.zones[1], self.cluster.work
        self.cluster.create(TOPIC, (2,))
        self.cluster.klamm("topic", "create", OTHER_TOPIC, "--replica-assignment", "2:3")
        listeners = f"listeners=PLAINTEXT://{TARGET},CONTROLLER://127.0.0.1:7093"
        options = [f"--set={listeners}", "--set=controller.quorum.voters=1@127.0.0.1:7093", "--set=node.id=1"]
        self.zone.spawn("target", KLAMM, "start", f"--set=log.dirs={work / 'target'}", *options)
        until(lambda: run(KLAMM, "cluster", "health", "-b", TARGET), what="the target")
        settings = {"clusters": "A, B", "A.bootstrap.servers": BOOTSTRAP, "B.bootstrap.servers": TARGET}
        settings |= {"A->B.enabled": "true", "A.client.rack": self.zone.rack}
        self.file = properties(work / "mm2", settings)
        write(BOOTSTRAP, TOPIC, EARLY)
        self.mirror = self.zone.spawn("mirror", KLAMM, "mirror", "--exact", "--config", self.file)
        self.wait_until_recorded(TOPIC, len(EARLY))
        self.assertGreater(self.zone.metric("klamm_rack_bytes_total", f'topic="{TOPIC}"', "consumed"), 0)

    def wait_until_recorded(self, topic, end_offset):
        progress = Consumer({"bootstrap.servers": TARGET, "group.id": "__klamm-exact-mirror.A", "log_level": 0})
        try:
            until(lambda: progress.committed([TopicPartition(topic, 0)], 60)[0].offset == end_offset, pause=0.05)
        finally:
            progress.close()

    def drop(self, host, port, *conditions):
        rule = ["OUTPUT", "-d", host, "-p", "tcp", "--dport", port, *conditions, "-j", "DROP"]
        run(*self.zone.inside("iptables", "-A", *rule))

    def silence(self, host):
        """The broker gets no request from this zone, and its answers to earlier ones do not arrive."""
        self.drop(host, CLIENT_PORT)
        rule = ["INPUT", "-s", host, "-p", "tcp", "--sport", CLIENT_PORT, "-j", "DROP"]
        run(*self.zone.inside("iptables", "-A", *rule))

    def hear_from_the_other_leader(self, turn):
        """Waits until the mirror has recorded a new record of both topics that are led from zone 2.

        The follower must hang. Then the records can only come from the leader, whose answer gives them a new time.
        """
        for topic, earlier in [(TOPIC, len(EARLY)), (OTHER_TOPIC, 0)]:
            write(BOOTSTRAP, topic, ["x"])
            self.wait_until_recorded(topic, earlier + turn)

    def hang_fetches(self):
        """The follower stays in the ISR, and answers all requests but the fetches, which name the rack."""
        self.drop(self.zone.host, CLIENT_PORT, "-m", "string", "--algo", "bm", "--string", self.zone.rack)

    def wait_for_a_hanging_fetch(self):
        rules = self.zone.inside("iptables-save", "--counters")
        until(lambda: re.search(r"^\[[1-9].* -j DROP$", run(*rules), re.MULTILINE), what="a dropped packet")

    def command(self, *words):
        command = self.zone.inside(KLAMM, "mirror", *words, "--config", self.file, "--json")
        done = subprocess.run(list(map(str, command)), capture_output=True, timeout=200, check=False)
        self.assertTrue(done.stdout, done.stderr)
        return json.loads(done.stdout)[0]

    def follow_status_until_copied(self):
        def lag():
            return next(it["lag_records"] for it in self.command("status")["topics"] if it["topic"] == TOPIC)

        becomes(lag, 0)
        self.assertEqual(values(TARGET, TOPIC), EARLY + LATE)

    def test_lag_is_0_only_when_all_is_copied_although_the_follower_has_lost_its_leader(self):
        self.drop(self.cluster.zones[2].host, REPLICATION_PORT)
        write(BOOTSTRAP, TOPIC, LATE)
        self.follow_status_until_copied()

    def test_lag_is_0_only_when_all_is_copied_although_the_follower_hangs(self):
        self.hang_fetches()
        self.wait_for_a_hanging_fetch()
        write(BOOTSTRAP, TOPIC, LATE)
        self.follow_status_until_copied()

    def test_a_forced_promotion_copies_the_rest_from_the_leader(self):
        self.mirror.end()
        self.hang_fetches()
        write(BOOTSTRAP, TOPIC, LATE)
        report = self.command("promote", "--force", "--yes", "--timeout", 4)
        self.assertEqual((values(TARGET, TOPIC), report["lost_offsets"]), (EARLY + LATE, 0))

    def test_a_promotion_without_the_source_owns_up_to_the_records_that_the_follower_held_back(self):
        self.hang_fetches()
        self.wait_for_a_hanging_fetch()
        write(BOOTSTRAP, TOPIC, LATE)
        for count in range(1, RECORDINGS + 1):
            other_written = time.time()
            write(BOOTSTRAP, OTHER_TOPIC, ["x"])
            self.wait_until_recorded(OTHER_TOPIC, count)
        for zone in self.cluster.zones.values():
            zone.node.end()
        report = self.command("promote", "--force", "--yes")
        source_seen = time.time() - report["source_seen_ms_ago"] / 1000
        # The report either counts the lost records, or says that it knows nothing of the time when they were written.
        is_counted = len(values(TARGET, TOPIC)) + report["lost_offsets"] >= len(EARLY + LATE)
        self.assertTrue(is_counted or source_seen < other_written, report)

    def test_a_promotion_without_the_source_owns_up_to_a_leader_that_fell_silent_before_the_others(self):
        self.cluster.klamm("topic", "create", FAR_TOPIC, "--replica-assignment", "3")
        write(BOOTSTRAP, FAR_TOPIC, EARLY)
        self.wait_until_recorded(FAR_TOPIC, len(EARLY))
        self.hang_fetches()
        self.wait_for_a_hanging_fetch()
        self.silence(self.cluster.zones[3].host)
        # During this turn the mirror also takes the last answers that had arrived from the silent leader.
        self.hear_from_the_other_leader(1)

        lost_written = time.time()
        write(BOOTSTRAP, FAR_TOPIC, LATE)
        self.hear_from_the_other_leader(2)

        for zone in self.cluster.zones.values():
            zone.node.end()
        report = self.command("promote", "--force", "--yes")
        source_seen = time.time() - report["source_seen_ms_ago"] / 1000
        self.assertEqual(values(TARGET, FAR_TOPIC), EARLY)
        self.assertLess(source_seen, lost_written, report)
