"""Validation in the broker, judged by confluent-kafka's serializers and producer and by Kafka's own producer."""

import base64
import json
import signal
import struct
import subprocess
import time
import unittest
from pathlib import Path

import requests
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka import schema_registry as sr
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import api_pb2

from company.stage import JAVA, Stage, Wire, klamm, string
from harness.launcher import address
from harness.waiting import PATIENCE_SECONDS, until

ORDER = json.dumps({"type": "record", "name": "shop.Order", "fields": [{"name": "id", "type": "int"}]})
PERSON = json.dumps({"title": "Person", "type": "object", "properties": {"age": {"type": "integer", "minimum": 0}}})
VALUES = "confluent.value.schema.validation=true"
CONTENT = "klamm.schema.validation.content=true"
STRATEGY = "confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.%sNameStrategy"


def produce(wire, topic, value, sequence):
    """Returns the error code for a batch of an idempotent producer with one short value."""
    record = b"\0\0\0\1" + bytes([2 * len(value)]) + value + b"\0"
    rest, crc = struct.pack(">hiqqqhii", 0, 0, 1, 1, 77, 0, sequence, 1) + bytes([2 * len(record)]) + record, 0xFFFFFFFF
    for byte in rest:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    batch = struct.pack(">qiibI", 0, len(rest) + 9, 0, 2, crc ^ 0xFFFFFFFF) + rest
    body = struct.pack(">hhii", -1, -1, 30000, 1) + string(topic) + struct.pack(">iii", 1, 0, len(batch)) + batch
    return struct.unpack_from(">h", wire.call(0, 3, body), 14 + len(topic))[0]


class Validation(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.stage, cls.broker, cls.listener = Stage(), address(), address()
        cls.addClassCleanup(cls.stage.close)
        cls.url = f"http://{cls.listener}"
        settings = [f"confluent.schema.registry.url=http://{address()},{cls.url}", "offsets.topic.num.partitions=1"]
        settings.append("transaction.state.log.num.partitions=1")
        data = str(cls.stage.folder / "data")
        cls.stage.start("broker", "start", "-l", cls.broker, "-d", data, *(f"--set={it}" for it in settings))
        cls.start_registry()
        cls.client = sr.SchemaRegistryClient({"url": cls.url})

    @classmethod
    def start_registry(cls):
        cls.registry = cls.stage.start(
            "registry", "registry", "-b", cls.broker, "-l", cls.listener, ready=(" serves ",)
        )

    def topic(self, name, *settings):
        klamm("topic", "create", name, "-b", self.broker, *(f"--config={it}" for it in settings))
        return SerializationContext(name, MessageField.VALUE)

    def send(self, topic, value, key=None, headers=None, **settings):
        """Returns the offset, or the error's code."""
        producer, outcomes = Producer({"bootstrap.servers": self.broker, "log_level": 0, **settings}), []
        producer.produce(topic, value, key, headers=headers, on_delivery=lambda error, it: outcomes.append((error, it)))
        producer.flush(PATIENCE_SECONDS)
        error, message = outcomes[0]
        return error.name() if error else message.offset()

    def java(self, topic, values, *more):
        lines = b"\n".join(base64.b64encode(value) for value in values)
        source = Path(__file__).with_name("Produce.java")
        done = subprocess.run([*JAVA, source, self.broker, topic, *more], input=lines, capture_output=True, check=True)
        return [line for line in done.stdout.decode().splitlines() if line.startswith("outcome: ")]

    def test_ids_of_keys_and_values(self):
        context = self.topic("ids", VALUES, "confluent.key.schema.validation=true")
        serializer = AvroSerializer(self.client, ORDER)
        good, key = (
            serializer({"id": 1}, context),
            AvroSerializer(self.client, '"string"')("k", SerializationContext("ids", "key")),
        )
        for offset, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
            self.assertEqual(self.send("ids", good + bytes(999), key, **{"compression.type": codec}), offset)
            self.assertEqual(self.send("ids", key + bytes(999), key, **{"compression.type": codec}), "INVALID_RECORD")
        self.assertEqual([self.send("ids", None, key), self.send("ids", good)], [5, 6])
        for value, other in [
            (b"text", key),
            (b"", key),
            (good[:4], key),
            (b"\0\0\0\7\7", key),
            (good, good),
            (good, b"k"),
        ]:
            self.assertEqual(self.send("ids", value, other), "INVALID_RECORD", (value, other))
        klamm("config", "set", "--topic", "ids", "confluent.value.schema.validation=false", "-b", self.broker)
        self.assertEqual(self.send("ids", b"text", key), 7)

    def test_contents_in_all_formats_with_ids_in_front_or_in_headers(self):
        formats = {
            "avro": (
                lambda conf: AvroSerializer(self.client, ORDER, conf=conf),
                {"id": 1},
                [b"", b"\2\2", b"\xff" * 5 + b"\1"],
            ),
            "json": (lambda conf: JSONSerializer(PERSON, self.client, conf=conf), {"age": 1}, [b"{", b'{"age":-1}']),
            "proto": (
                lambda conf: ProtobufSerializer(api_pb2.Method, self.client, conf),
                api_pb2.Method(name="m"),
                [b"\n\5a", b"\xf8\7\1", b"\n\1\xff"],
            ),
        }
        for name, (make, value, bad_ones) in formats.items():
            context = self.topic(name, VALUES, CONTENT)
            framed, context.headers = make({})(value, context), []
            bare = make({"schema.id.serializer": sr.header_schema_id_serializer})(value, context)
            self.assertEqual([self.send(name, framed), self.send(name, bare, headers=context.headers)], [0, 1])
            for bad in bad_ones:
                self.assertEqual(self.send(name, framed[: -len(bare)] + bad), "INVALID_RECORD", bad)
                self.assertEqual(self.send(name, bad, headers=context.headers), "INVALID_RECORD", bad)

    def test_subject_name_strategies(self):
        for strategy, naming in [
            ("Record", sr.record_subject_name_strategy),
            ("TopicRecord", sr.topic_record_subject_name_strategy),
        ]:
            context, conf = self.topic(strategy, VALUES, STRATEGY % strategy), {"subject.name.strategy": naming}
            method = ProtobufSerializer(api_pb2.Method, self.client, conf)(api_pb2.Method(), context)
            good = [
                AvroSerializer(self.client, ORDER, conf=conf)({"id": 1}, context),
                JSONSerializer(PERSON, self.client, conf=conf)({}, context),
            ]
            self.assertEqual([self.send(strategy, value) for value in [*good, method]], [0, 1, 2])
            # Another message of the same file, and a schema under the topic's name.
            other = AvroSerializer(self.client, ORDER.replace("Order", "Other"))({"id": 1}, context)
            self.assertEqual(
                [self.send(strategy, value) for value in [method[:5] + b"\0", other]], ["INVALID_RECORD"] * 2
            )

    def test_java_learns_the_index_and_the_reason(self):
        good = AvroSerializer(self.client, ORDER)({"id": 1}, self.topic("java", VALUES, CONTENT))
        self.assertEqual(self.java("java", [good, good], "once"), ["outcome: offset 0", "outcome: offset 1"])
        innocent, text, cut = self.java("java", [good, b"text", good[:5]])
        self.assertIn("part of a batch which had one", innocent)
        self.assertRegex(text, "InvalidRecordException: the value is refused: it does not begin with a schema id")
        self.assertRegex(cut, "InvalidRecordException: the value is refused: it does not fit schema")

    def test_a_schema_counts_at_once_and_its_deletion_soon(self):
        self.topic("late", VALUES)
        value = AvroSerializer(self.client, '"long"')(1, SerializationContext("elsewhere", MessageField.VALUE))
        self.assertEqual(self.send("late", value), "INVALID_RECORD")
        self.client.register_schema("late-value", sr.Schema('"long"'))
        self.assertEqual(self.send("late", value, acks=1), 0)
        requests.delete(f"{self.url}/subjects/late-value", timeout=60).raise_for_status()
        until(lambda: self.send("late", value, **{"linger.ms": 0}) == "INVALID_RECORD" or time.sleep(2))

    def test_order_holds_and_nothing_passes_while_the_registry_is_away(self):
        context = self.topic("away", VALUES)
        self.topic("plain")
        self.client.set_compatibility("away-value", "NONE")
        known, slow, gone = (
            AvroSerializer(self.client, ORDER.replace("Order", name))({"id": 1}, context) for name in "ABC"
        )
        self.assertEqual(self.send("away", known), 0)
        settings = {"bootstrap.servers": self.broker, "linger.ms": 0, "batch.num.messages": 1, "log_level": 0}
        expected = [known]

        def pipeline(first, **more):
            producer = Producer({**settings, **more})
            for number, value in enumerate([first] + [known] * 20):
                expected.append(value + bytes([number]))
                producer.produce("away", expected[-1])
            self.assertEqual(producer.flush(1), 21)
            return producer

        self.registry.send_signal(signal.SIGSTOP)
        producer = pipeline(slow)
        self.assertEqual(self.send("plain", b"the workers are free"), 0)
        self.registry.send_signal(signal.SIGCONT)
        self.assertEqual(producer.flush(PATIENCE_SECONDS), 0)

        self.registry.terminate()
        self.registry.wait()
        self.assertEqual(self.send("away", gone, retries=0), KafkaError(KafkaError.NOT_ENOUGH_REPLICAS).name())
        producer = pipeline(gone, **{"enable.idempotence": True})
        self.start_registry()
        self.assertEqual(producer.flush(PATIENCE_SECONDS), 0)
        consumer = Consumer({"bootstrap.servers": self.broker, "group.id": "none"})
        consumer.assign([TopicPartition("away", 0, 0)])
        self.assertEqual([it.value() for it in consumer.consume(len(expected), PATIENCE_SECONDS)], expected)
        consumer.close()

    def test_a_new_producers_second_batch_waits_for_its_first(self):
        context, wire = self.topic("gap", VALUES), Wire(self.broker)
        self.addCleanup(wire.socket.close)
        known, new = (AvroSerializer(self.client, kind)(1, context) for kind in ['"int"', '"long"'])
        self.assertEqual(self.send("gap", known), 0)
        self.registry.terminate()
        self.registry.wait()
        codes = [produce(wire, "gap", new, 0), produce(wire, "gap", known, 1)]
        self.start_registry()
        codes += [produce(wire, "gap", new, 0), produce(wire, "gap", known, 1)]
        self.assertEqual(codes, [KafkaError.NOT_ENOUGH_REPLICAS] * 2 + [0, 0])
