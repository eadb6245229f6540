"""Rights on subjects beside Apache Kafka with two registry nodes, and inside a broker that has only TLS."""

import os
import subprocess
import unittest

import requests

from company.stage import JAVA, Stage, klamm
from harness.launcher import Process, address
from harness.waiting import until

MODULE = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret"'
NODE, ANN = ("node", "secret"), ("ann", "secret")


def secured(stage, protocol, broker):
    controller = address()
    return {
        "process.roles": "broker,controller",
        "node.id": "1",
        "log.dirs": str(stage.folder / "data"),
        "controller.quorum.voters": f"1@{controller}",
        "controller.listener.names": "CONTROLLER",
        "listeners": f"CLIENTS://{broker},CONTROLLER://{controller}",
        "inter.broker.listener.name": "CLIENTS",
        "listener.security.protocol.map": f"CLIENTS:{protocol},CONTROLLER:PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.clients.plain.sasl.jaas.config": f'{MODULE} user_node="secret" user_ann="secret";',
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:node;User:ANONYMOUS",
        "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.replication.factor": "1",
        "offsets.topic.num.partitions": "1",
    }


class Elsewhere(unittest.TestCase):
    def setUp(self):
        self.stage, self.broker = Stage(), address()
        self.addCleanup(self.stage.close)

    def test_apache_kafka_decides_for_the_leader_and_for_a_follower(self):
        stage, java = self.stage, [*JAVA[:-1], os.environ["KAFKA_BROKER_JARS"] + "/*"]
        file = stage.file("kafka", secured(stage, "SASL_PLAINTEXT", self.broker))
        formatting = ["kafka.tools.StorageTool", "format", "-c", file, "--cluster-id", klamm("random-uuid").strip()]
        subprocess.run([*java, *formatting], check=True, capture_output=True)
        stage.processes.append(Process(stage.folder / "kafka.log", [*java, "kafka.Kafka", file]))
        login = {"bootstrap.servers": self.broker, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
        login["sasl.jaas.config"] = f"{MODULE};"
        rule = [
            "acl",
            "add",
            "--allow=ann",
            "--operation=write",
            "--subject=own",
            "--command-config",
            stage.file("client", login),
        ]
        until(lambda: subprocess.run([os.environ["KLAMM"], *rule], capture_output=True, check=False).returncode == 0)
        file = stage.file(
            "registry", {"klamm.authorization": "acls", **{f"kafkastore.{name}": it for name, it in login.items()}}
        )
        leader, follower = address(), address()
        stage.start("leader", "registry", "-c", file, "-l", leader, ready=(" serves ",))
        stage.start(
            "follower", "registry", "-c", file, "-l", follower, "-sleader.eligibility=false", ready=(" serves ",)
        )

        def register(user, subject, schema):
            return requests.post(
                f"http://{follower}/subjects/{subject}/versions", json={"schema": schema}, auth=user
            ).status_code

        until(lambda: register(NODE, "hidden", '"int"') == 200)
        self.assertEqual(
            [register(ANN, "own", '"long"'), register(ANN, "other", '"long"'), register(("ann", "x"), "own", "")],
            [200, 403, 401],
        )
        self.assertEqual(requests.get(f"http://{leader}/subjects", auth=ANN).json(), ["own"])
        line = 'change principal="User:ann" host=127.0.0.1 api=registry request="POST /subjects/own/versions"'
        self.assertIn(f'{line} result="done"', stage.log("follower"))
        self.assertIn(f'{line} forwarded=true result="done"', stage.log("leader"))

    def test_a_node_serves_both_with_https(self):
        stage, registry, rest = self.stage, f"https://{address()}", f"https://{address()}"
        klamm("cert", "dev", str(stage.folder))
        authority = str(stage.folder / "ca.pem")
        settings = {
            **secured(stage, "SASL_SSL", self.broker),
            "klamm.registry.listener": registry,
            "klamm.rest.listener": rest,
            "ssl.keystore.location": str(stage.folder / "node.pem"),
            "ssl.keystore.type": "PEM",
            "ssl.truststore.location": authority,
            "ssl.truststore.type": "PEM",
        }
        stage.start(
            "node", "start", "--config", stage.file("node", settings), ready=("registry serves", "proxy serves")
        )
        body, media = (
            {"value_schema": '"int"', "records": [{"value": 1}]},
            {"Content-Type": "application/vnd.kafka.avro.v2+json"},
        )
        for user, status, subjects in [(NODE, 200, ["a-value"]), (ANN, 403, [])]:
            answer = requests.post(f"{rest}/topics/a", json=body, headers=media, auth=user, verify=authority)
            self.assertEqual(answer.status_code, status, answer.text)
            self.assertEqual(requests.get(f"{registry}/subjects", auth=user, verify=authority).json(), subjects)
