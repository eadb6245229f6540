"""Unusual requests of Kafka's admin client get Kafka's answers."""

import shlex
import socket
import struct
from pathlib import Path

from harness.launcher import KLAMM, address, start_node
from harness.nodes import AUTHORIZER, KAFKA_VERSION, Case, java_with, rest
from harness.waiting import becomes, until

DESCRIBE_DELEGATION_TOKEN, DESCRIBE_USER_SCRAM_CREDENTIALS = 41, 50
DELEGATION_TOKEN_REQUEST_NOT_ALLOWED = 64


def call(node, api_key, version):
    """Sends a flexible request whose only field is a null list, and returns the body of the response."""
    request = struct.pack(">hhih", api_key, version, 1, 0) + bytes(3)
    with socket.create_connection(node.split(":"), timeout=60) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return responses.read(int.from_bytes(responses.read(4)))[5:]


class Answers(Case):
    def ask(self, *arguments):
        program = str(Path(__file__).with_name("Answers.java"))
        lines = self.sh(shlex.join([*java_with(KAFKA_VERSION), program, *arguments])).splitlines()
        return dict(line.rsplit(": ", 1) for line in lines)

    def node(self, more, *format_options):
        """Starts a node, and returns its process and the addresses of its broker and its controller."""
        broker, controller = address(), address()
        file = self.node_file("node", 1, broker, [controller], more)
        node = start_node(Path(file), self.sh("klamm random-uuid").strip(), format_options=format_options)
        self.addCleanup(node.end)
        return node, broker, controller

    def test_a_broker_answers_as_kafka_does(self):
        def answers_of(name, start):
            first, second = self.folder / f"{name}-first", self.folder / f"{name}-second"
            answers = self.ask("broker", start(AUTHORIZER | {"log.dirs": f"{first},{second}"}), str(second))
            becomes(lambda: len(list(second.glob("orders-?"))), 4)
            return answers

        klamms = answers_of("klamm", lambda settings: self.klamm("node", settings))
        self.assertEqual(klamms["unregister 1"], "InvalidRequestException")
        self.assertEqual(klamms, answers_of("kafka", lambda settings: self.kafka_4(1, settings)))

    def test_a_controller_describes_users_and_tokens(self):
        user = "--add-scram=SCRAM-SHA-256=[name=shop,password=secret]"
        node, broker, controller = self.node({"delegation.token.secret.key": "key"}, user)
        until(lambda: "is ready" in node.log())

        self.assertIn(b"shop", call(controller, DESCRIBE_USER_SCRAM_CREDENTIALS, 0))
        tokens = call(controller, DESCRIBE_DELEGATION_TOKEN, 2)
        self.assertEqual(int.from_bytes(tokens[:2]), DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
        self.assertEqual(tokens, call(broker, DESCRIBE_DELEGATION_TOKEN, 2))

    def test_a_controller_of_old_metadata_sends_a_client_away(self):
        node, _, controller = self.node({}, "--release-version=3.6")
        until(lambda: "is ready" in node.log())
        self.assertEqual(self.ask("controller", controller), {"cluster": "UnsupportedVersionException"})

    def test_a_topologys_description_is_not_stored(self):
        broker = self.klamm("node", {})
        self.sh(f"klamm schedule create mails -b {broker}")
        self.spawn("scheduler", KLAMM, "schedule", "run", "mails", "-b", broker, "--state-dir=state")
        until(lambda: "mails.scheduled" in self.sh(f"klamm group list -b {broker}"))
        self.assertEqual(self.ask("streams", broker, "mails.scheduled"), {"topology": "NOT_STORED"})

    def test_the_option_that_rules_out_unsecured_tokens_is_named(self):
        settings = {
            "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "inter.broker.listener.name": "PLAINTEXT",
            "sasl.enabled.mechanisms": "OAUTHBEARER",
            "sasl.mechanism.inter.broker.protocol": "OAUTHBEARER",
            "listener.name.plaintext.oauthbearer.sasl.jaas.config": (
                'OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="admin" debug=false;'
            ),
        }
        file = self.node_file("node", 1, address(), [address()], settings)
        self.assertIn("has the option debug", self.sh(f"klamm start --config {file} 2>&1", None))

    def test_a_task_that_cannot_create_its_dead_letter_topic_has_its_version(self):
        worker = address()
        self.spawn("worker", KLAMM, "connect", "-b", self.klamm("node", {}), "--listen", worker).wait_for(worker)
        settings = {
            "connector.class": "FileStreamSink",
            "topics": "orders",
            "errors.deadletterqueue.topic.name": "letters",
            "errors.deadletterqueue.topic.replication.factor": "3",
        }
        url = f"http://{worker}/connectors/out"
        until(lambda: rest(f"{url}/config", "PUT", settings))
        task = until(lambda: rest(f"{url}/tasks/0/status"), lambda task: task["state"] == "FAILED")
        self.assertIsNotNone(task["version"])
