"""A secured broker with a controller of its own: groups from signed tokens, and the registry and the proxy inside."""

import json
import struct
import subprocess
import time
import unittest

import jwt
import requests
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import SerializationContext
from cryptography.hazmat.primitives.asymmetric import rsa

from company.stage import JAVA, Stage, Wire, klamm, string
from harness.launcher import address
from harness.waiting import PATIENCE_SECONDS, until

KEY = rsa.generate_private_key(public_exponent=65537, key_size=2048)
MODULE = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="node" password="secret"'
ORDER = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]})


def token(user, groups, seconds=600):
    claims = {"sub": user, "iss": "here", "aud": "kafka", "exp": time.time() + seconds, "realm": {"groups": groups}}
    return jwt.encode(claims, KEY, "RS256", {"kid": "one"})


def bearer(*arguments):
    return {"Authorization": f"Bearer {token(*arguments)}"}


class Connection(Wire):
    """One connection, so that a second login is surely on the same one."""

    def log_in(self, text):
        self.call(17, 1, string("OAUTHBEARER"))
        message = f"n,,\1auth=Bearer {text}\1\1".encode()
        return b"invalid_token" not in self.call(36, 1, struct.pack(">i", len(message)) + message)

    def create(self, topic):
        """Returns the error code of CreateTopics, which the broker forwards."""
        body = struct.pack(">i", 1) + string(topic) + struct.pack(">ihiii?", 1, 1, 0, 0, 30000, False)
        return struct.unpack_from(">h", self.call(19, 2, body), 10 + len(topic))[0]


class Company(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        stage = cls.stage = Stage()
        cls.addClassCleanup(stage.close)
        cls.broker, controller, registry, rest = (address() for _ in range(4))
        cls.registry, cls.rest = f"http://{registry}", f"http://{rest}"
        keys = stage.folder / "keys.json"
        keys.write_text(
            json.dumps({"keys": [{**jwt.algorithms.RSAAlgorithm.to_jwk(KEY.public_key(), True), "kid": "one"}]})
        )
        users = f'{MODULE} user_node="secret" user_ann="secret";'
        shared = {
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": users,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:node;Group:operators",
            "delegation.token.secret.key": "key",
        }
        nodes = {
            "controller": {
                "node.id": "1",
                "listeners": f"CONTROLLER://{controller}",
                "confluent.schema.registry.url": cls.registry,
            },
            "broker": {
                "node.id": "2",
                "listeners": f"CLIENTS://{cls.broker}",
                "inter.broker.listener.name": "CLIENTS",
                "sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER",
                "sasl.mechanism.inter.broker.protocol": "PLAIN",
                "listener.name.clients.plain.sasl.jaas.config": users,
                "sasl.oauthbearer.jwks.endpoint.url": keys.as_uri(),
                "sasl.oauthbearer.expected.issuer": "here",
                "sasl.oauthbearer.expected.audience": "kafka",
                "listener.name.clients.oauthbearer.klamm.sasl.oauthbearer.groups.claim.name": "realm.groups",
                "offsets.topic.replication.factor": "1",
                "offsets.topic.num.partitions": "1",
                "group.initial.rebalance.delay.ms": "0",
                "klamm.registry.listener": registry,
                "klamm.rest.listener": rest,
            },
        }
        cluster = klamm("random-uuid").strip()
        for role, own in nodes.items():
            file = stage.file(
                role, {**shared, **own, "process.roles": role, "log.dirs": str(stage.folder / f"{role}-data")}
            )
            klamm("format", "--config", file, "--cluster-id", cluster)
            ready = ("registry serves", "proxy serves") if role == "broker" else (" is ready on ",)
            stage.start(role, "start", "--config", file, ready=ready)
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": f"{MODULE};"}
        cls.as_node = ["--bootstrap-server", cls.broker, "--command-config", stage.file("client", login)]
        for rule in [
            "--allow Group:shop --operation all --topic shop. --group shop. --prefixed",
            "--allow Group:shop --operation write --subject shop. --prefixed",
            "--deny Group:interns --operation create,write --topic shop. --subject shop. --prefixed",
        ]:
            klamm("acl", "add", *rule.split(), *cls.as_node)
        until(lambda: klamm("acl", "list", *cls.as_node).count("Group:interns") >= 2)

    def client(self, kind, user, groups):
        settings = {
            "bootstrap.servers": self.broker,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "OAUTHBEARER",
        }
        client = kind({**settings, "oauth_cb": lambda _: (token(user, groups), time.time() + 600), "log_level": 0})
        client.poll(0)
        return client

    def create(self, topic, groups, **config):
        admin = self.client(AdminClient, "bob", groups)
        try:
            admin.create_topics([NewTopic(topic, 1, config=config)])[topic].result()
        except KafkaException as error:
            return error.args[0].name()

    def send(self, topic, value, groups):
        producer, errors = self.client(Producer, "bob", groups), []
        producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error and error.name()))
        producer.flush(PATIENCE_SECONDS)
        return errors[0]

    def test_groups_allow_and_deny_at_the_broker_and_at_the_controller(self):
        denied = "TOPIC_AUTHORIZATION_FAILED"
        for groups in [[], ["other"], ["shop", "interns"], ["*"]]:
            self.assertEqual(self.create("shop.a", groups), denied, groups)
        self.assertEqual([self.create("shop.a", ["x", "shop"]), self.create("any", "operators")], [None, None])
        self.assertEqual(
            [self.send("shop.a", b"", it) for it in [["shop"], ["shop", "interns"], []]], [None, denied, denied]
        )
        self.assertIn("ACL DENY Group:interns", self.stage.log("controller"))
        self.assertIn(
            "allowed",
            klamm("acl", "check", "bob", "--member-of=shop", "--topic=shop.a", "--operation=read", *self.as_node),
        )

    def test_a_second_login_replaces_the_groups(self):
        for first, second, codes in [([], ["shop"], [29, 0]), (["shop"], ["shop", "interns"], [0, 29])]:
            connection, seen = Connection(self.broker), []
            self.addCleanup(connection.socket.close)
            for groups in [first, second]:
                self.assertTrue(connection.log_in(token("bob", groups)))
                seen.append(connection.create(f"shop.{len(first)}-{len(groups)}"))
            self.assertEqual(seen, codes)

    def test_groups_cannot_be_shed(self):
        connection = Connection(self.broker)
        self.addCleanup(connection.socket.close)
        self.assertFalse(connection.log_in(token("bob", ["shop", 7])))
        for groups, code in [([], 0), (["interns"], 65)]:
            connection = Connection(self.broker)
            self.addCleanup(connection.socket.close)
            connection.log_in(token("bob", groups))
            self.assertEqual(struct.unpack_from(">h", connection.call(38, 1, struct.pack(">iq", 0, -1)))[0], code)

    def test_serializers_use_the_registry_with_tokens_and_passwords(self):
        def registry(groups):
            pool = {"bearer.auth.logical.cluster": "any", "bearer.auth.identity.pool.id": "any"}
            login = {"bearer.auth.credentials.source": "STATIC_TOKEN", "bearer.auth.token": token("bob", groups)}
            return SchemaRegistryClient({"url": self.registry, **login, **pool})

        checks = {"confluent.value.schema.validation": "true", "klamm.schema.validation.content": "true"}
        self.assertIsNone(self.create("shop.orders", ["shop"], **checks))
        context = SerializationContext("shop.orders", "value")
        with self.assertRaisesRegex(SchemaRegistryError, "denied operation WRITE"):
            AvroSerializer(registry(["shop", "interns"]), ORDER)({"id": 1}, context)
        value = AvroSerializer(registry(["shop"]), ORDER)({"id": 1}, context)
        self.assertEqual(
            [self.send("shop.orders", it, ["shop"]) for it in [value, value[:5]]], [None, "INVALID_RECORD"]
        )
        log = self.stage.log("broker")
        request = 'principal="User:bob" host=127.0.0.1 api=registry request="POST /subjects/shop.orders-value/versions'
        self.assertTrue(f"change {request}" in log and f"refused {request}" in log, log)

        ann = SchemaRegistryClient({"url": self.registry, "basic.auth.user.info": "ann:secret"})
        self.assertEqual(ann.get_subjects(), [])
        with self.assertRaisesRegex(SchemaRegistryError, "40403"):
            AvroDeserializer(ann)(value, context)
        acls = [*JAVA, "org.apache.kafka.tools.AclCommand", *self.as_node, "--topic", "/subjects/shop.orders-value"]
        subprocess.run(
            [*acls, "--add", "--allow-principal", "User:ann", "--operation", "Describe"],
            check=True,
            capture_output=True,
        )
        listed = subprocess.run(
            [*acls, "--list", "--resource-pattern-type", "match"], check=True, capture_output=True, text=True
        )
        self.assertTrue(
            "principal=Group:shop" in listed.stdout and "principal=User:ann" in listed.stdout, listed.stdout
        )
        until(ann.get_subjects)
        self.assertEqual(AvroDeserializer(ann)(value, context), {"id": 1})
        subprocess.run([*acls, "--remove", "--force"], check=True, capture_output=True)
        until(lambda: not ann.get_subjects())

    def test_a_consumer_of_the_proxy_outlives_its_token(self):
        self.assertIsNone(self.create("shop.rest", ["shop"]))
        short, avro = bearer("bob", ["shop"], 4), {"Content-Type": "application/vnd.kafka.avro.v2+json"}
        made = requests.post(
            f"{self.rest}/consumers/shop.g", json={"format": "avro", "auto.offset.reset": "earliest"}, headers=short
        )
        base = made.json()["base_uri"]
        self.assertEqual(
            requests.post(f"{base}/subscription", json={"topics": ["shop.rest"]}, headers=short).status_code, 204
        )
        self.assertEqual(requests.get(f"{base}/records", headers=bearer("mallory", ["shop"])).status_code, 404)
        fresh = bearer("bob", ["shop"])
        self.assertEqual(requests.get(f"{base}/records?timeout=6000", headers=fresh).json(), [])
        body = {"value_schema": ORDER, "records": [{"value": {"id": 1}}]}

        def post(headers):
            return requests.post(f"{self.rest}/topics/shop.rest", json=body, headers={**headers, **avro}).status_code

        self.assertEqual([post(bearer("bob", ["shop"], -60)), post(bearer("bob", [])), post(fresh)], [401, 403, 200])
        self.assertEqual(requests.get(f"{base}/records?timeout=60000", headers=fresh).json()[0]["value"], {"id": 1})
