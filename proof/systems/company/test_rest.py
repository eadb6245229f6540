"""The REST proxy in `klamm dev` and as a command, judged by another client of its API and by confluent-kafka."""

import json
import socket
import subprocess
import unittest

import kafka_rest
import requests
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import api_pb2

from company.stage import Stage, klamm
from harness.launcher import PORTS, address
from harness.waiting import PATIENCE_SECONDS, until

ORDER = json.dumps({"type": "record", "name": "Order", "fields": [{"name": "note", "type": ["null", "string"]}]})


class Rest(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.stage = Stage()
        cls.addClassCleanup(cls.stage.close)
        ports = {name: next(PORTS) for name in ["port", "registry-port", "connect-port", "console-port", "rest-port"]}
        flags = [f"--{name}={port}" for name, port in ports.items()] + ["--set=offsets.topic.num.partitions=1"]
        cls.stage.start("dev", "dev", "-d", str(cls.stage.folder / "data"), *flags, ready=("everything is ready",))
        cls.broker, cls.port = f"127.0.0.1:{ports['port']}", ports["rest-port"]
        cls.url, cls.registry = (
            f"http://127.0.0.1:{cls.port}",
            SchemaRegistryClient({"url": f"http://127.0.0.1:{ports['registry-port']}"}),
        )
        cls.cluster = requests.get(f"{cls.url}/v3/clusters").json()["data"][0]["cluster_id"]

    def values(self, topic, count):
        consumer = Consumer({"bootstrap.servers": self.broker, "group.id": "none"})
        consumer.assign([TopicPartition(topic, 0, 0)])
        self.addCleanup(consumer.close)
        return [message.value() for message in consumer.consume(count, PATIENCE_SECONDS)]

    def test_another_client_produces_and_consumes_through_the_command(self):
        url = f"http://{address()}"
        proxy = self.stage.start("rest", "rest", "-b", self.broker, "-l", url, ready=(" serves ",))
        keys = kafka_rest.Producer(kafka_rest_api_url=url, topic_id="jobs-response").produce(["ä", 2], "run")
        with kafka_rest.Consumer(kafka_rest_api_url=url, topic_id="jobs") as consumer:
            records = [record for read in consumer.consume_all(keys, 0) for record in read]
        self.assertEqual([(it["key"], it["value"]["payload"]) for it in records], list(zip(keys, ["ä", 2])))
        proxy.terminate()
        self.assertEqual(proxy.wait(PATIENCE_SECONDS), 0)

    def test_a_key_that_confluents_proxy_may_reorder_gets_one_warning(self):
        klamm("topic", "create", "keys", "-b", self.broker)
        media = {"Content-Type": "application/vnd.kafka.jsonschema.v2+json"}
        for key, warnings in [("text", 0), ({"b": 1, "a": 2}, 1), ({"c": 3}, 1)]:
            body = {"key_schema": "{}", "value_schema": "{}", "records": [{"key": key, "value": 1}]}
            requests.post(f"{self.url}/topics/keys", json.dumps(body), headers=media).raise_for_status()
            self.assertEqual(self.stage.log("dev").count("Confluent's proxy may reorder"), warnings)

    def test_confluents_serdes_agree_in_both_directions(self):
        method = api_pb2.Method(name="m", request_streaming=True)
        person = json.dumps({"title": "Person", "type": "object"})
        formats = {
            "avro": (
                AvroSerializer(self.registry, ORDER),
                AvroDeserializer(self.registry),
                {"note": "a"},
                {"note": {"string": "a"}},
            ),
            "jsonschema": (JSONSerializer(person, self.registry), JSONDeserializer(person), {"age": 1}, {"age": 1}),
            "protobuf": (
                ProtobufSerializer(api_pb2.Api, self.registry),
                ProtobufDeserializer(api_pb2.Api),
                api_pb2.Api(methods=[method]),
                {"methods": [{"name": "m", "requestStreaming": True}]},
            ),
        }
        for name, (serializer, deserializer, native, shown) in formats.items():
            checks = [
                "--config=confluent.value.schema.validation=true",
                "--config=klamm.schema.validation.content=true",
            ]
            klamm("topic", "create", name, "-b", self.broker, *checks)
            context, producer = SerializationContext(name, "value"), Producer({"bootstrap.servers": self.broker})
            framed = serializer(native, context)
            producer.produce(name, framed)
            producer.flush(PATIENCE_SECONDS)
            base = requests.post(
                f"{self.url}/consumers/{name}", json={"format": name, "auto.offset.reset": "earliest"}
            ).json()["base_uri"]
            requests.post(f"{base}/subscription", json={"topics": [name]}).raise_for_status()
            media = f"application/vnd.kafka.{name}.v2+json"
            read = requests.get(f"{base}/records?timeout=60000", headers={"Accept": media}).json()[0]["value"]
            self.assertTrue(read == shown or read["methods"][0]["requestStreaming"], read)
            body = {
                "value_schema_id": int.from_bytes(framed[1:5], "big"),
                "records": [{"value": shown}, {"value": read}],
            }
            answer = requests.post(f"{self.url}/topics/{name}", json=body, headers={"Content-Type": media}).json()
            self.assertEqual([it["offset"] for it in answer.get("offsets", [])], [1, 2], answer)
            self.assertEqual([deserializer(value, context) for value in self.values(name, 3)], [native] * 3)
        answer = requests.post(
            f"{self.url}/v3/clusters/{self.cluster}/topics/avro/records",
            json={"value": {"type": "STRING", "data": "x"}},
        )
        self.assertIn("does not begin with a schema id", answer.json()["message"])

    def test_a_stream_answers_each_record_before_the_next_is_sent(self):
        with (
            socket.create_connection(("127.0.0.1", self.port), PATIENCE_SECONDS) as stream,
            stream.makefile("rb") as answers,
        ):
            head = f"POST /v3/clusters/{self.cluster}/topics/duplex/records HTTP/1.1\r\nHost: localhost\r\n"
            stream.sendall(f"{head}Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n".encode())
            for offset in range(3):
                record = json.dumps({"value": {"type": "JSON", "data": offset}})
                stream.sendall(f"{len(record):x}\r\n{record}\r\n".encode())
                self.assertEqual(json.loads(next(line for line in answers if line.startswith(b"{")))["offset"], offset)

    def test_curl_streams_many_records_in_order_and_events_show_them(self):
        klamm("topic", "create", "many", "-b", self.broker)
        events = requests.get(f"{self.url}/topics/many/events?format=json", stream=True, timeout=PATIENCE_SECONDS)
        self.addCleanup(events.close)
        records = "".join(json.dumps({"value": {"type": "JSON", "data": number}}) + "\n" for number in range(5000))
        curl = [
            "curl",
            "-sS",
            "-XPOST",
            "-T-",
            "-HContent-Type: application/json",
            f"{self.url}/v3/clusters/{self.cluster}/topics/many/records",
        ]
        results = subprocess.run(curl, input=records, capture_output=True, text=True, check=True).stdout
        self.assertEqual([json.loads(line)["offset"] for line in results.splitlines()], list(range(5000)))
        data = (json.loads(line[6:])["value"] for line in events.iter_lines(None) if line.startswith(b"data: "))
        self.assertEqual([next(data) for _ in range(5000)], list(range(5000)))
        klamm("topic", "alter", "many", "--partitions=2", "-b", self.broker)
        body, media = {"records": [{"value": "new"}]}, {"Content-Type": "application/vnd.kafka.json.v2+json"}
        answer = until(lambda: requests.post(f"{self.url}/topics/many/partitions/1", json=body, headers=media)).json()
        self.assertEqual(answer["offsets"][0]["partition"], 1, answer)
        self.assertEqual(next(data), "new")
