"""`consume` and `topic copy` between an Apache Kafka and a Klamm, judged by Confluent's serializers."""

import importlib
import io
import json
import sys
from collections import defaultdict

import fastavro
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from grpc_tools import protoc

from daily.case import Case, password
from harness.launcher import KLAMM, address
from harness.waiting import until

FIELDS = [{"name": "id", "type": "long"}, {"name": "country", "type": "string"}]
ORDER = {"type": "record", "name": "Order", "fields": FIELDS}
NEWER_ORDER = {**ORDER, "fields": [*FIELDS, {"name": "note", "type": "string", "default": ""}]}
VISIT = {"title": "Visit", "type": "object", "properties": {"page": {"type": "string"}}}
EVENT = {
    "schema": {"type": "struct", "fields": []},
    "payload": {"before": {"id": 7, "status": "new"}, "after": {"id": 7, "status": "paid"}, "source": {}, "op": "u"},
}
PROTOS = {
    "method.proto": 'syntax = "proto3"; package shop; message Method { string name = 1; }',
    "api.proto": """syntax = "proto3"; package shop; import "method.proto";
        message Other {} message Api { string name = 1; repeated Method methods = 2; }""",
}
KEYS = [f"customer-{number}" for number in range(30)]


def client(site):
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": password("admin")}
    return {"bootstrap.servers": site.broker, "security.protocol": "SASL_PLAINTEXT", **login}


def registry(site):
    return SchemaRegistryClient({"url": site.registry, "basic.auth.user.info": f"admin:{password('admin')}"})


def write(producer, topic, key, value, serializer, key_serializer=None):
    headers = []
    if key_serializer:
        key = key_serializer(key, SerializationContext(topic, MessageField.KEY, headers))
    value = serializer(value, SerializationContext(topic, MessageField.VALUE, headers))
    producer.produce(topic, key=key, value=value, headers=headers)


def messages(site, topic):
    """Returns all records of a topic, also aborted ones."""
    settings = {"group.id": "judge", "enable.partition.eof": True, "isolation.level": "read_uncommitted"}
    consumer = Consumer(client(site) | settings | {"enable.auto.commit": False})
    open_partitions = set(consumer.list_topics(topic, 60).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in open_partitions])
    found = []
    while open_partitions:
        message = consumer.poll(60)
        if message.error():
            assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
            open_partitions.discard(message.partition())
        else:
            found.append(message)
    consumer.close()
    return found


def values(site, topic, deserializer):
    return [
        deserializer(message.value(), SerializationContext(topic, MessageField.VALUE, message.headers()))
        for message in messages(site, topic)
    ]


def partitions_of_keys(site, topic):
    partitions = defaultdict(set)
    for message in messages(site, topic):
        partitions[message.key()].add(message.partition())
    return partitions


class Records(Case):
    def test_records_are_read_on_kafka_and_copied_in_both_directions(self):
        """The steps share one Apache Kafka, which takes long to start."""
        self.staging, self.dev = self.kafka_site(), self.klamm_site()
        self.environment["KLAMM_PROFILE"] = "staging"
        # With these, each id means another schema in the two registries.
        for number in range(9):
            (self.folder / "other.avsc").write_text(json.dumps({"type": "fixed", "name": "Other", "size": number + 1}))
            self.sh(f"klamm schema register other-{number} other.avsc --profile dev")

        self.api = self.compiled_api()
        self.fill_staging()
        copies = [self.copy_to_klamm, self.copy_back, self.deletions]
        for step in [self.reading, self.terminal, self.schema_files, *copies, self.refusals]:
            with self.subTest(step.__name__):
                step()

    def fill_staging(self):
        self.sh("klamm topic create orders keyed -p 2 -c retention.ms=30d; klamm topic create apis visits events")
        schemas = registry(self.staging)
        old, new = (AvroSerializer(schemas, json.dumps(schema)) for schema in (ORDER, NEWER_ORDER))
        producer = Producer(client(self.staging) | {"transactional.id": "shop"})
        producer.init_transactions(120)
        for first, serializer, is_committed in [(0, old, True), (100, new, True), (900, new, False)]:
            producer.begin_transaction()
            for number, key in enumerate(KEYS):
                order = {"id": first + number, "country": ["DE", "AT"][number % 2], "note": ""}
                write(producer, "orders", key, order, serializer)
            producer.flush(60)
            (producer.commit_transaction if is_committed else producer.abort_transaction)(60)

        producer = Producer(client(self.staging))
        write(producer, "apis", None, self.api, ProtobufSerializer(type(self.api), schemas))
        in_header = {"schema.id.serializer": header_schema_id_serializer}
        write(producer, "visits", None, {"page": "/"}, JSONSerializer(json.dumps(VISIT), schemas, conf=in_header))
        self.write_keyed(producer, schemas)
        producer.produce("events", json.dumps(EVENT))
        assert producer.flush(60) == 0

    def write_keyed(self, producer, schemas):
        number, text = AvroSerializer(schemas, '"long"'), AvroSerializer(schemas, '"string"')
        for key in KEYS:
            write(producer, "keyed", key, 1, number, text)

    def compiled_api(self):
        """Returns a message that is not the first of its file, and has a type from another."""
        for name, text in PROTOS.items():
            (self.folder / name).write_text(text)
        assert protoc.main(["protoc", f"-I{self.folder}", f"--python_out={self.folder}", *PROTOS]) == 0
        sys.path.append(str(self.folder))
        return importlib.import_module("api_pb2").Api(name="shop", methods=[{"name": "Buy"}])

    def reading(self):
        def ids(options):
            return sorted(json.loads(line)["id"] for line in self.sh(f"klamm consume orders {options}").splitlines())

        self.assertEqual(ids("--latest --decode -f '%s\\n'"), list(range(100, 130)))
        self.assertEqual(ids("-e --decode --read-committed --filter 'id < 4 and country = \"DE\"'"), [0, 2])
        last = ids("-e --schema --read-committed --from -3")
        self.assertTrue(len(last) == 6 and all(100 <= number < 130 for number in last), last)
        self.assertEqual(json.loads(self.sh("klamm consume apis -e --decode"))["methods"][0]["name"], "Buy")
        self.assertEqual(json.loads(self.sh("klamm consume visits -e --decode --json"))["value"], {"page": "/"})

    def terminal(self):
        def shown(command, prompt="", keys=""):
            status, text = self.at_terminal(command, prompt, keys)
            self.assertEqual(status, 0, text)
            return text

        self.assertEqual(shown("klamm consume visits -e"), '{"page":"/"}\r\n')
        self.assertEqual(shown("klamm consume events -e"), 'update id=7 status="new"→"paid"\r\n')
        self.assertIn('{"id":0,"country":"DE"}', shown("klamm consume orders -e"))
        self.assertEqual(json.loads(shown("klamm consume events -e --raw")), EVENT)
        self.assertEqual(json.loads(self.sh("klamm consume events -e")), EVENT)
        self.assertIn("waiting for new records", shown("exec klamm consume events", "waiting for", "\x03"))
        shown("klamm produce typed --create", "Ctrl-D to finish", "one\n\x04")
        self.assertEqual(self.sh("klamm consume typed -e"), "one\n")

    def schema_files(self):
        avro = io.BytesIO()
        fastavro.schemaless_writer(avro, ORDER, {"id": 0, "country": ""})
        producer = Producer(client(self.staging))
        self.sh("klamm topic create bare-avro bare-proto")
        producer.produce("bare-avro", avro.getvalue())
        producer.produce("bare-proto", self.api.SerializeToString())
        assert producer.flush(60) == 0

        (self.folder / "order.avsc").write_text(json.dumps(ORDER))
        self.assertEqual(self.sh("klamm consume bare-avro -e --schema-file order.avsc"), '{"id":0,"country":""}\n')
        for topic in ["bare-proto", "apis"]:
            decoded = self.sh(f"klamm consume {topic} -e --schema-file api.proto --message Api")
            self.assertEqual(json.loads(decoded), {"name": "shop", "methods": [{"name": "Buy"}]})

    def copy_to_klamm(self):
        self.sh("klamm topic copy orders --to-profile dev --to-partitions 6")
        for topic in ["apis", "visits", "keyed"]:
            self.sh(f"klamm topic copy {topic} --to-profile dev")

        schemas = registry(self.dev)
        orders = values(self.dev, "orders", AvroDeserializer(schemas))
        self.assertEqual(sorted(order["id"] for order in orders), [*range(30), *range(100, 130)])
        self.assertIn("note", schemas.get_latest_version("orders-value").schema.schema_str)
        apis = values(self.dev, "apis", ProtobufDeserializer(type(self.api), schema_registry_client=schemas))
        self.assertEqual(apis, [self.api])
        visits = values(self.dev, "visits", JSONDeserializer(None, schema_registry_client=schemas))
        self.assertEqual(visits, [{"page": "/"}])
        self.assertIn("2592000000", self.sh("klamm topic describe orders --profile dev --json"))

        # The source's producers go on writing to the copy.
        producer = Producer(client(self.dev))
        for key in KEYS:
            write(producer, "orders", key, orders[0], AvroSerializer(schemas, json.dumps(NEWER_ORDER)))
        self.write_keyed(producer, schemas)
        assert producer.flush(60) == 0
        for topic in ["orders", "keyed"]:
            self.assertEqual([len(partitions) for partitions in partitions_of_keys(self.dev, topic).values()], [1] * 30)

    def copy_back(self):
        self.sh("klamm config set --topic apis confluent.value.schema.validation=false --profile dev")
        said = self.sh("klamm topic copy apis apis-2 --profile dev --to-profile staging --filter 'name exists' 2>&1")
        self.assertIn("confluent.value.schema.validation=false is not copied", said)
        original, copy = (messages(self.staging, topic)[0] for topic in ["apis", "apis-2"])
        self.assertEqual((copy.value(), copy.timestamp()), (original.value(), original.timestamp()))

    def deletions(self):
        """A quota holds each copy up until its source or its target is deleted."""
        for side in ["dev", "staging"]:
            topic = f"doomed-on-{side}"
            self.sh(f"seq 300000 | klamm produce {topic} --create --profile dev --property batch.size=4000")
            self.sh(f"klamm quota set --client-id {topic} consumer_byte_rate=10000 --profile dev")
            slowly = [f"--property=client.id={topic}", "--property=max.partition.fetch.bytes=4000"]
            copy = self.spawn(topic, KLAMM, "topic", "copy", topic, "--profile=dev", "--to-profile=staging", *slowly)
            until(lambda topic=topic: self.sh(f"klamm consume {topic} -e -n 1", None) == "1\n", what="the copy")
            self.sh(f"klamm topic delete {topic} --profile {side}")
            copy.wait_for("was deleted meanwhile")
        self.assertNotIn("doomed-on-staging", self.sh("klamm topic list"))

    def refusals(self):
        self.sh(r"printf '\0\0\0\7\7unknown' | klamm produce strangers --create")
        for command in ["consume strangers -e --schema", "topic copy strangers never --to-profile dev"]:
            self.assertIn("lack DESCRIBE on its subject", self.sh(f"klamm {command}", 1))
        self.assertIn("swap", self.sh("klamm topic copy visits never --from 1h --until 2h", 2))
        self.sh("klamm profile create locked --from staging-client.properties --read-only")
        self.assertIn("read-only", self.sh("klamm topic copy visits never --profile dev --to-profile locked", 1))
        self.assertIn("into itself", self.sh("klamm topic copy visits --to-profile locked --dry-run", 2))
        self.assertIn("AUTHORIZATION_FAILED", self.sh("klamm topic copy visits never --to-profile dev-nobody", 1))
        self.sh("klamm profile create bare --from dev-admin.properties")
        self.assertIn("--no-schemas", self.sh("klamm topic copy visits never --to-profile bare", 1))
        # This record has eight bytes, as a number has.
        (self.folder / "short.avsc").write_text('"long"')
        self.sh("echo 100000 | klamm produce short --create --schema short.avsc")
        self.assertIn("--no-schemas", self.sh("klamm topic copy short never --to-profile bare", 1))
        self.sh(f"klamm profile alter bare --registry http://{address()}")
        self.assertIn("profile bare", self.sh("klamm topic copy visits never --to-profile bare --dry-run", 1))
        self.assertNotIn("never", self.sh("klamm topic list; klamm topic list --profile dev"))
        self.sh("klamm topic copy visits visits-2 --profile locked --to-profile dev")
