"""Each fault with each client, on a cluster of three. The faults are injected with the package for Python."""

import json
import re
import shutil
import sys
import unittest
from pathlib import Path

from harness.launcher import KLAMM, Process, clean_environment, run, scratch
from harness.nodes import KAFKA_VERSION, ROOT, java_with
from harness.waiting import until

sys.path.append(str(ROOT / "deploy/testing/python"))
from klamm import Faults

CLIENTS = Path(__file__).with_name("clients")
HOUR_SECONDS = 3600


class EachFault:
    """The tests of one client. They share its process and a cluster, and each has a topic and a group of its own."""

    @classmethod
    def setUpClass(cls):
        folder = scratch()
        start = [KLAMM, "cluster", "test", "--nodes=3", "--faults"]
        cls.cluster = Process(folder / "cluster.log", start, environment=clean_environment() | {"TMPDIR": str(folder)})
        cls.addClassCleanup(cls.cluster.end)
        addresses = json.loads(cls.cluster.wait_for(r'\{"bootstrap_servers".*\n'))
        cls.servers = addresses["bootstrap_servers"]
        cls.faults = Faults(addresses["faults_url"])
        cls.client = Process(folder / "client.log", [*cls.command(folder), cls.servers], has_input=True)
        cls.addClassCleanup(cls.client.end)
        cls.addClassCleanup(cls.client.stdin.close)

    def setUp(self):
        self.topic = self._testMethodName
        self.klamm("topic", "create", self.topic)
        self.addCleanup(self.faults.clear)
        # With --buffer, only failed tests show this.
        self.addCleanup(lambda: print(self.client.log()[-3000:], self.cluster.log()[-3000:]))

    def klamm(self, *arguments, text=""):
        return run(KLAMM, *arguments, "-b", self.servers, text=text, environment=clean_environment())

    def ask(self, *words):
        """Returns the client's answer to a command."""

        def answers():
            return re.findall(r"^= (.*)\n", self.client.log(), re.MULTILINE)

        before = len(answers())
        self.client.stdin.write(f"{' '.join(words)}\n".encode())
        return until(lambda: answers()[before:], what=f"an answer to {words}", pause=0.02)[0].strip()

    def do(self, *words):
        self.assertEqual(self.ask(*words), "ok")

    def produce(self, value, kind="idempotent"):
        self.do("produce", kind, self.topic, value)

    def assert_refused(self, answer, errors):
        """Clients spell an error as POLICY_VIOLATION or PolicyViolationException."""
        self.assertRegex(answer.replace("_", "").lower(), f"^error .*({errors})")

    def stored(self):
        committed = ["--property", "isolation.level=read_committed"]
        return self.klamm("consume", self.topic, "--from-beginning", "--until-end", *committed).split()

    def inject(self, errors):
        return {request: self.faults.error(error, request=request, client_id="shop") for request, error in errors}

    def assert_hit(self, faults):
        self.assertEqual({request: fault.hits for request, fault in faults.items()}, dict.fromkeys(faults, 1))

    def test_a_producer_retries_passing_errors(self):
        metadata = self.faults.error("LEADER_NOT_AVAILABLE", request="Metadata", topic=self.topic)
        produce = self.faults.error("NOT_ENOUGH_REPLICAS", request="Produce", topic=self.topic, times=3)
        self.produce("one")
        self.assertEqual((metadata.hits, produce.hits, self.stored()), (1, 3, ["one"]))

    def test_a_producer_reports_a_lasting_error(self):
        self.faults.error("POLICY_VIOLATION", request="Produce", client_id="shop", skip=1)
        self.produce("passed", "plain")
        self.assert_refused(self.ask("produce", "plain", self.topic, "refused"), "policyviolation")
        self.assertEqual(self.stored(), ["passed"])

    def test_a_late_acknowledgement_doubles_the_record_of_a_plain_producer(self):
        self.produce("first", "impatient")
        fault = self.faults.delay(HOUR_SECONDS, request="Produce", topic=self.topic)
        self.produce("late", "impatient")
        # On a busy machine, this producer also gives up on other requests.
        self.assertGreaterEqual(self.stored().count("late"), 2)
        self.assertEqual(fault.hits, 1)

    def test_a_lost_acknowledgement_doubles_a_record_only_without_idempotence(self):
        for kind in ["idempotent", "plain"]:
            # franz-go takes the end of a connection before its first response for a wrong setting.
            self.produce("first", kind)
            fault = self.faults.lose_response(topic=self.topic)
            self.produce(kind, kind)
            self.assertEqual(fault.hits, 1)
        self.assertEqual(self.stored(), ["first", "idempotent", "first", "plain", "plain"])

    def test_cut_connections_are_opened_again(self):
        self.produce("one")
        self.do("join", "classic", self.topic)
        self.assertEqual(self.ask("poll"), "ok one")

        self.assertGreater(self.faults.cut_connections("shop"), 1)
        self.produce("two")
        self.assertEqual(self.ask("poll"), "ok two")

        faults = {request: self.faults.disconnect(request=request, topic=self.topic) for request in ["Produce", "Fetch"]}
        self.produce("three")
        self.assertEqual(self.ask("poll"), "ok three")
        self.produce("four")
        self.assertEqual(self.ask("poll"), "ok four")
        self.assert_hit(faults)

    def test_a_consumer_retries_passing_errors(self):
        self.produce("one")
        faults = self.inject(
            [
                ("FindCoordinator", "COORDINATOR_NOT_AVAILABLE"),
                ("JoinGroup", "COORDINATOR_LOAD_IN_PROGRESS"),
                ("SyncGroup", "REBALANCE_IN_PROGRESS"),
                ("OffsetFetch", "COORDINATOR_LOAD_IN_PROGRESS"),
                ("ListOffsets", "NOT_LEADER_OR_FOLLOWER"),
            ]
        )
        faults["Fetch"] = self.faults.error("NOT_LEADER_OR_FOLLOWER", request="Fetch", topic=self.topic)
        self.do("join", "classic", self.topic)
        self.assertEqual(self.ask("poll"), "ok one")
        self.assert_hit(faults)

    def test_a_consumer_reports_lasting_errors(self):
        self.produce("one")
        self.do("join", "classic", self.topic)
        self.assertEqual(self.ask("poll"), "ok one")

        self.faults.error("GROUP_AUTHORIZATION_FAILED", request="OffsetCommit", topic=self.topic)
        self.assert_refused(self.ask("commit"), "groupauthorization")
        self.faults.error("TOPIC_AUTHORIZATION_FAILED", request="Fetch", topic=self.topic)
        self.assert_refused(self.ask("poll"), "topicauthorization")

    def assert_a_rebalance_repeats_what_was_not_committed(self, protocol):
        self.produce("committed")
        self.do("join", protocol, self.topic)
        self.assertEqual(self.ask("poll"), "ok committed")
        self.do("commit")
        self.produce("open")
        self.assertEqual(self.ask("poll"), "ok open")

        self.assertEqual(self.faults.rebalance(self.topic), 1)
        self.assertEqual(self.ask("poll"), "ok open")

    def test_a_rebalance_of_a_classic_group(self):
        self.assert_a_rebalance_repeats_what_was_not_committed("classic")

    def test_a_rebalance_of_a_consumer_group(self):
        self.assert_a_rebalance_repeats_what_was_not_committed("consumer")

    def test_clients_follow_a_leader_that_moves_and_stops(self):
        self.produce("before")
        self.do("join", "classic", self.topic)
        self.assertEqual(self.ask("poll"), "ok before")
        self.do("commit")

        def assert_passes(value):
            self.produce(value)
            # A consumer whose coordinator has moved may read its uncommitted records again.
            until(lambda: self.ask("poll"), lambda answer: answer == f"ok {value}", pause=0)

        leader = self.faults.move_leader(self.topic, 0)
        assert_passes("moved")
        self.faults.stop_node(leader)
        try:
            assert_passes("stopped")
        finally:
            self.faults.start_node(leader)
        self.faults.move_leader(self.topic, 0, leader)
        assert_passes("started")
        self.assertEqual(self.stored(), ["before", "moved", "stopped", "started"])

    def test_a_transaction_outlasts_errors_and_a_lost_response(self):
        faults = self.inject([("InitProducerId", "COORDINATOR_NOT_AVAILABLE"), ("EndTxn", "CONCURRENT_TRANSACTIONS")])
        faults["the response"] = self.faults.lose_response(request="EndTxn")
        self.do("begin", self.topic, "kept")
        self.do("end")
        self.assert_hit(faults)
        until(self.stored, lambda values: values == ["kept"])

    def test_a_fenced_producer_cannot_commit(self):
        self.do("begin", self.topic, "aborted")
        self.faults.fence_producer(self.topic)
        self.assert_refused(self.ask("end"), "fenced|invalidproducerepoch")
        self.produce("later")
        self.assertEqual(self.stored(), ["later"])


class Librdkafka(EachFault, unittest.TestCase):
    @staticmethod
    def command(_):
        return [sys.executable, CLIENTS / "rdkafka_client.py"]


class Java(EachFault, unittest.TestCase):
    @staticmethod
    def command(_):
        return [*java_with(KAFKA_VERSION), CLIENTS / "Client.java"]


class FranzGo(EachFault, unittest.TestCase):
    @staticmethod
    def command(folder):
        shutil.copy(CLIENTS / "main.go", folder)
        for name in ["go.mod", "go.sum"]:
            shutil.copy(ROOT / f"proof/peers/src/failover/franz_go/{name}.txt", folder / name)
        run("go", "build", "-o", "franz-go", ".", folder=folder)
        return [folder / "franz-go"]
