"""Drains that are interrupted, cancelled and combined in a seeded order, and maintenance. DRAIN_SEEDS lists the seeds.

Whenever a command says that a broker may be stopped, it is killed at once, and no record may be missing.
"""

import json
import os
import random

from confluent_kafka.admin import AdminClient

from backup.records import read, write
from harness.launcher import KLAMM, address
from harness.nodes import Case
from harness.waiting import becomes, until

PARTITIONS = 4


class Drains(Case):
    moves_replicas = True

    def start(self, name, count, more):
        """Starts brokers, of which the first is the only voter."""
        brokers, voter, cluster = [address() for _ in range(count)], address(), self.sh("klamm random-uuid").strip()
        self.processes = {}
        for node, broker in enumerate(brokers, 1):
            role = {"node.id": node, "process.roles": "broker", "listeners": f"PLAINTEXT://{broker}"}
            file = self.node_file(f"{name}{node}", 1, broker, [voter], more | (role if node > 1 else {}))
            self.processes[node] = self.start_node(file, cluster)
        self.environment["KLAMM_BOOTSTRAP"] = self.broker = brokers[0]
        until(lambda: self.sh(f"klamm cluster health --brokers {count}", None) == "healthy\n", what="the brokers")

    def partitions(self):
        topics = AdminClient({"bootstrap.servers": self.broker}).list_topics(timeout=90).topics
        return [partition for topic in topics.values() for partition in topic.partitions.values()]

    def holds(self, broker):
        return any(broker in partition.replicas for partition in self.partitions())

    def status(self):
        return json.loads(self.sh("klamm cluster balancer --json"))

    def drain(self, broker, *options):
        return self.spawn(f"drain{broker}", KLAMM, "broker", "decommission", str(broker), "--execute", *options)

    def test_a_broker_that_may_be_stopped_holds_nothing(self):
        for seed in map(int, os.environ.get("DRAIN_SEEDS", "1 2").split()):
            with self.subTest(seed=seed):
                self.follow_seed(seed)

    def follow_seed(self, seed):
        dice = random.Random(seed)
        self.start(f"seed{seed}-", 4, {"klamm.balance.enable": str(seed % 2 == 0).lower()})
        self.sh("klamm topic create t --replica-assignment 3:4,4:1,3:2,2:4; klamm export --only brokers >brokers.yaml")
        self.sh("klamm topic create doomed --replica-assignment 3,4")
        sent = [os.urandom(20_000).hex() for _ in range(40)]
        for partition in range(PARTITIONS):
            write(self.broker, "t", sent[partition::PARTITIONS], partition=partition)
        for broker in [3, 4]:
            interrupted = self.drain(broker, "--throttle", "100000")
            until(lambda broker=broker: broker in self.status()["draining"], what="the drain")
            interrupted.end()
        mishaps = [
            "klamm topic delete doomed",
            "klamm apply brokers.yaml --execute",
            "klamm broker decommission 4 --cancel",
            "klamm topic create late --partitions 4 --replication-factor 1",
        ]
        self.sh("; ".join(dice.sample(mishaps, len(mishaps))))
        self.assertEqual(self.status()["draining"], [3])
        self.assertIn("Broker 3 is being decommissioned", self.sh("klamm doctor", None))
        # The cluster goes on without the command.
        until(lambda: not self.holds(3), what="an empty broker")
        for broker in dice.sample([3, 4], 2):
            command = self.drain(broker, "--throttle", "50000000")
            command.wait_for("stop the process")
            self.processes[broker].end()
            self.assertFalse(self.holds(broker))
            self.assertEqual(command.wait(90), 0, command.log())
        self.assertCountEqual([value for *_, value in read(self.broker, "t", PARTITIONS)], sent)
        until(lambda: self.sh("klamm doctor", None), lambda said: "decommission" not in said and "throttle" not in said)
        self.assertIn("drain", self.sh("klamm cluster events --kind balancer"))
        for process in self.processes.values():
            process.end()

    def test_maintenance_moves_only_leaders_and_outlasts_a_restart(self):
        self.start("node", 3, {"leader.imbalance.check.interval.seconds": 1})
        self.sh("klamm topic create t --replica-assignment 3:1,3:2,1:3")

        def leaders():
            return [partition.leader for partition in self.partitions()]

        self.assertIn("would move 2 leaders", self.sh("klamm broker maintenance 3"))
        self.assertIn("leads nothing", self.sh("klamm broker maintenance 3 --execute"))
        self.processes[3].terminate()
        self.processes[3].wait()
        self.addCleanup(self.processes[3].again().end)
        until(lambda: self.sh("klamm cluster health --brokers 3", None) == "healthy\n", what="the restart")
        self.sh("klamm partition elect-leader --all", None)
        becomes(leaders, [1, 2, 1])
        self.assertIn("broker maintenance 3 --end", self.sh("klamm doctor", None))
        self.sh("klamm topic create alone --replica-assignment 3")
        self.assertIn("alone-0", self.sh("klamm broker maintenance 3 --execute", 1))
        self.sh("klamm topic delete alone; klamm broker maintenance 3 --end")
        becomes(leaders, [3, 3, 1])

        waiting = self.drain(2)
        waiting.wait_for("stop the process")
        self.sh("klamm broker decommission 2 --cancel")
        self.assertEqual(waiting.wait(90), 1, waiting.log())
        self.sh("klamm broker decommission 9 --cancel", 1)
        self.sh("klamm broker maintenance 2 --execute")
        self.processes[2].end()
        self.sh("klamm broker decommission 2 --execute")
        self.assertEqual(self.status()["maintenance"], [])

    def test_a_backup_during_a_drain_keeps_the_number_of_replicas(self):
        self.start("node", 3, {})
        self.sh("klamm topic create t --replica-assignment 3:1")
        write(self.broker, "t", [os.urandom(200_000).hex() for _ in range(20)])
        self.drain(3, "--throttle", "1000")
        becomes(lambda: [len(partition.replicas) for partition in self.partitions()], [3])
        self.sh("klamm backup --to backup --once; klamm restore --from backup --topic t=copy --execute")
        topics = AdminClient({"bootstrap.servers": self.broker}).list_topics(timeout=90).topics
        self.assertEqual([len(topics[name].partitions[0].replicas) for name in ["t", "copy"]], [3, 2])
