"""Klamm's extensions of the protocol work between the last release and this code, in both directions."""

import json
import os
import re

from confluent_kafka import Consumer, TopicPartition

from backup.records import read, values, write
from harness.launcher import KLAMM, address, http, run
from harness.nodes import AUTHORIZER, Case
from harness.waiting import until

BINARIES = {"old": os.path.abspath(os.environ["KLAMM_EARLIER"]), "new": KLAMM}
EXTENSIONS = {"MirrorWrite", "MirrorCommit", "DescribeNode", "DescribeScramKeys", "AlterScramKeys"}
MODULE = "org.apache.kafka.common.security.scram.ScramLoginModule required"
RATES = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"]
OWN_RATES = "klamm.balance.replication.throttled.rates"


class Node:
    def __init__(self):
        self.broker, self.login, self.metrics = address(), address(), address()
        self.process = None

    def page(self):
        return http("GET", f"http://{self.metrics}/metrics")[1]

    def requests(self):
        """Returns the names of the requests that it has received."""
        return set(re.findall(r'requests_total\{request="(\w+)"', self.page()))


class Extensions(Case):
    moves_replicas = True

    def cluster(self, name, *releases):
        """Starts a node of each release. The first is the only controller."""
        nodes, voter, cluster_id = [Node() for _ in releases], address(), run(KLAMM, "random-uuid")
        for number, (node, release) in enumerate(zip(nodes, releases, strict=True), 1):
            controller = f",CONTROLLER://{voter}" if number == 1 else ""
            settings = AUTHORIZER | {
                "node.id": number,
                "process.roles": "broker,controller" if number == 1 else "broker",
                "listeners": f"PLAINTEXT://{node.broker},SASL_PLAINTEXT://{node.login}{controller}",
                "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
                "sasl.enabled.mechanisms": "SCRAM-SHA-512",
                "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config": f"{MODULE};",
                "klamm.metrics.listener": node.metrics,
            }
            file = self.node_file(f"{name}{number}", 1, node.broker, [voter], settings)
            run(BINARIES[release], "format", "--config", file, f"--cluster-id={cluster_id}", folder=self.folder)
            node.process = self.spawn(f"{name}{number}", BINARIES[release], "start", "--config", file)
        health = f"klamm cluster health -b {nodes[0].broker} --brokers {len(nodes)}"
        until(lambda: self.sh(health, None) == "healthy\n", what=f"cluster {name}")
        return nodes

    def fill(self, node):
        self.sh(f"klamm topic create t --partitions 1 -b {node.broker}")
        self.sh(f"klamm user create shop --password secret --mechanism SCRAM-SHA-512 -b {node.broker}")
        self.sh(f"klamm acl add --allow shop --operation write --topic t -b {node.broker}")
        # The second write is too large to be copied into its request.
        write(node.broker, "t", ["a", "b", "c"])
        write(node.broker, "t", ["d" * 100_000])
        self.commit(node, "t", 2)

    def commit(self, node, topic, offset, group="billing"):
        consumer = Consumer({"bootstrap.servers": node.broker, "group.id": group})
        (answer,) = consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
        consumer.close()
        self.assertIsNone(answer.error)

    def assert_logs_in(self, node):
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "shop"}
        write(node.login, "t", ["with the restored password"], login | {"sasl.password": "secret"})

    def operate(self, command, release):
        """Runs each command that needs an extension."""
        klamm = BINARIES[command]
        names = ["source", "restored", "migrated"]
        source, restored, migrated = (self.cluster(name, release)[0] for name in names)
        self.fill(source)
        records = read(source.broker, "t")

        view = json.loads(self.sh(f"{klamm} top --json --interval 100ms -b {source.broker}"))
        self.assertIn("ANONYMOUS", json.dumps(view["clients"]))

        self.sh(f"{klamm} backup --to backup --once -b {source.broker}")
        self.sh(f"{klamm} restore --from backup --execute -b {restored.broker}")
        self.sh(f"{klamm} migrate --from {source.broker} --to {migrated.broker} --execute --once")
        self.sh(f"{klamm} migrate finish --from {source.broker} --to {migrated.broker}")
        for copy in [restored, migrated]:
            self.assertEqual(read(copy.broker, "t"), records)
            self.assertEqual(read(copy.broker, "t", group="billing"), records[2:])
        self.assert_logs_in(restored)
        self.assertIn('api=AlterUserScramCredentials count=1 names=["set shop"] result="done"', restored.process.log())
        self.assertLessEqual(EXTENSIONS, source.requests() | restored.requests() | migrated.requests())

    def test_old_commands_on_new_nodes(self):
        self.operate("old", "new")

    def test_new_commands_on_old_nodes(self):
        self.operate("new", "old")

    def mix(self, *releases):
        """Users, lags and throttles cross between the two nodes of one cluster."""
        (source,), nodes = self.cluster("source", "new"), self.cluster("mixed", *releases)
        self.fill(source)
        self.sh(f"klamm backup --to backup --once -b {source.broker}")
        self.sh(f"klamm restore --from backup --execute -b {nodes[1].broker}")
        self.assert_logs_in(nodes[0])

        # Whichever node coordinates the group has to ask the other for one of these times.
        broker = nodes[0].broker
        for number in [1, 2]:
            self.sh(f"klamm topic create on{number} --replica-assignment {number} -b {broker}")
            write(broker, f"on{number}", ["unread"])
            self.commit(nodes[0], f"on{number}", 0, "slow")
        lag = r'kafka_consumergroup_lag_seconds\{consumergroup="slow",topic="(\w+)"'
        until(lambda: set(re.findall(lag, nodes[0].page() + nodes[1].page())) == {"on1", "on2"}, what="both lags")

        for command, klamm in BINARIES.items():
            self.sh(f"klamm topic create {command} --replica-assignment 1,1,1,1,1,1 -b {broker}")
            write(broker, command, ["moved"], partition=0)
            self.assertRegex(self.sh(f"{klamm} cluster balance --watch 0s --execute -b {broker}"), "All steps are done")
            self.assertEqual(values(broker, command), ["moved"])
            until(lambda: "throttled" not in self.sh(f"klamm config describe --cluster -b {broker}"), what="no rates")

    def test_a_new_broker_beside_an_old_controller(self):
        self.mix("old", "new")

    def test_an_old_broker_beside_a_new_controller(self):
        self.mix("new", "old")

    def test_the_balancer_takes_off_its_own_rates_and_those_of_the_last_release(self):
        broker = self.cluster("node", "new", "new")[0].broker
        settings = f"klamm config describe --cluster -b {broker}"

        def interrupt(command, topic):
            """Kills a balancer while its throttles are on."""
            self.sh(f"klamm topic create {topic} --replica-assignment 1,1,1,1 -b {broker}")
            for partition in range(4):
                write(broker, topic, [os.urandom(200_000).hex() for _ in range(5)], partition=partition)
            options = f"cluster balance --watch 0s --throttle 10KB --execute -b {broker}"
            balancer = self.spawn(topic, BINARIES[command], *options.split())
            found = until(lambda: self.sh(settings), lambda text: RATES[1] in text, what="the throttles", pause=0.05)
            balancer.end()
            return found

        for left_by, cleaned_by in [("old", "new"), ("new", "old")]:
            names = set(re.findall(r"(?m)^[\w.]+", interrupt(left_by, f"by-{left_by}")))
            self.assertLessEqual({*RATES, OWN_RATES}, names)
            self.sh(f"{BINARIES[cleaned_by]} cluster balance --watch 0s --execute -b {broker}")
            until(lambda: "throttled" not in self.sh(settings), what="no rates")

        self.sh(f"klamm config set --cluster {RATES[0]}=900000557 -b {broker}")
        self.sh(f"klamm topic create last --replica-assignment 1,1,1,1,1,1 -b {broker}")
        self.sh(f"klamm cluster balance --watch 0s --execute -b {broker}")
        left = until(lambda: self.sh(settings), lambda text: RATES[1] not in text and OWN_RATES not in text)
        self.assertRegex(left, r"900,?000,?557")
