"""The converters for Avro, Protobuf and JSON Schema against confluent-kafka's serializers, with generated values."""

import base64
import datetime
import decimal
import importlib
import json
import random
import struct
import sys
import uuid

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness.case import Case, dead_letters
from harness.cluster import capture
from harness.launcher import KLAMM, Server, run, scratch
from harness.servers import PASSWORD, Postgres
from harness.waiting import becomes, until

COUNT = 200
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
MS = datetime.timedelta(milliseconds=1)
decimal.getcontext().prec = 100

AVRO_TYPES = {
    "flag": "boolean",
    "small": "int",
    "big": "long",
    "single": "float",
    "wide": "double",
    "words": "string",
    "raw": "bytes",
    "price": {"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 9},
    "cost": {"type": "fixed", "name": "Cost", "size": 16, "logicalType": "decimal", "precision": 38, "scale": 9},
    "day": {"type": "int", "logicalType": "date"},
    "clock": {"type": "int", "logicalType": "time-millis"},
    "moment": {"type": "long", "logicalType": "timestamp-millis"},
    "token": {"type": "string", "logicalType": "uuid"},
    "state": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
    "list": {"type": "array", "items": "long"},
    "table": {"type": "map", "values": "string"},
    "maybe": ["null", "long"],
    "inner": {"type": "record", "name": "Inner", "fields": [{"name": "n", "type": "int"}]},
}
AVRO = json.dumps({"type": "record", "name": "All", "fields": [{"name": n, "type": t} for n, t in AVRO_TYPES.items()]})
PROTO = """syntax = "proto3"; import "google/protobuf/timestamp.proto"; import "inner.proto";
message First {}
message All {
  enum State { NEW = 0; PAID = 1; }
  bool flag = 1; sint32 small = 2; sfixed64 big = 3; float single = 4; double wide = 5; string words = 6; bytes raw = 7;
  google.protobuf.Timestamp moment = 8; State state = 9; repeated int64 list = 10; map<string, string> table = 11;
  optional int64 maybe = 12; Inner inner = 13;
}"""
JSON_TYPES = {
    "flag": {"type": "boolean"},
    "big": {"type": "integer"},
    "wide": {"type": "number"},
    "words": {"type": "string"},
    "state": {"enum": ["NEW", "PAID"]},
    "list": {"type": "array", "items": {"type": "integer"}},
    "table": {"type": "object", "additionalProperties": {"type": "string"}},
    "maybe": {"type": ["integer", "null"]},
    "inner": {"type": "object", "properties": {"n": {"type": "integer"}}},
}
JSON = json.dumps({"title": "All", "type": "object", "properties": JSON_TYPES})
COLUMNS = {
    "flag": "boolean",
    "small": "integer",
    "big": "bigint",
    "single": "real",
    "wide": "double precision",
    "words": "text",
    "raw": "bytea",
    "price": "numeric(38,9)",
    "day": "date",
    "moment": "timestamp(6)",
    "token": "uuid",
    "maybe": "bigint",
    "list": "bigint[]",
}


def narrow(number):
    return struct.unpack("f", struct.pack("f", number))[0]


def generate(seed):
    chance = random.Random(seed)

    def integer(bits):
        return chance.choice([0, -1, 2 ** (bits - 1) - 1, -(2 ** (bits - 1)), chance.getrandbits(bits - 1)])

    def words():
        return "".join(chance.choices("a'\"\\\n\x01ä€😀", k=chance.randrange(8)))

    moment = EPOCH + chance.randrange(-(10**13), 10**14) * MS
    price = decimal.Decimal(chance.randrange(-(10**38) + 1, 10**38) // 10 ** chance.randrange(38)).scaleb(-9)
    return {
        "flag": chance.random() < 0.5,
        "small": integer(32),
        "big": integer(64),
        "single": narrow(chance.uniform(-1, 1) * 10 ** chance.randrange(-30, 30)),
        "wide": chance.uniform(-1, 1) * 10.0 ** chance.randrange(-300, 300),
        "words": words(),
        "raw": chance.randbytes(chance.randrange(8)),
        "price": price,
        "cost": -price,
        "day": moment.date(),
        "clock": moment.time(),
        "moment": moment,
        "token": uuid.UUID(int=chance.getrandbits(128)),
        "state": chance.choice(["NEW", "PAID"]),
        "list": [integer(64) for _ in range(chance.randrange(4))],
        "table": {words(): words() for _ in range(chance.randrange(4))},
        "maybe": chance.choice([None, integer(64)]),
        "inner": {"n": integer(32)},
    }


ROWS = [generate(seed) for seed in range(COUNT)]


def only(names, rows=ROWS):
    return [{name: row[name] for name in names} for row in rows]


def parsed(row):
    """Reads the JSON of the file sink and of `klamm consume` back into the generated types."""
    readers = {
        "single": lambda number: narrow(float(number)),
        "wide": float,
        "price": decimal.Decimal,
        "cost": decimal.Decimal,
        "raw": base64.b64decode,
        "day": datetime.date.fromisoformat,
        "clock": datetime.time.fromisoformat,
        "moment": datetime.datetime.fromisoformat,
        "token": uuid.UUID,
    }
    return {name: readers.get(name, lambda same: same)(value) for name, value in row.items()}


def literal(value):
    if value is None:
        return "null"
    text = {bytes: lambda: "\\x" + value.hex(), list: lambda: "{" + ",".join(map(str, value)) + "}"}
    return "'" + text.get(type(value), lambda: str(value))().replace("'", "''") + "'"


def compiled(**files):
    """Returns the module that protoc makes of the last file."""
    folder = scratch()
    for name, text in files.items():
        (folder / f"{name}.proto").write_text(text)
    paths = [f"{name}.proto" for name in files]
    includes = [f"-I{path}" for path in [folder, *filter(None, sys.path)]]
    run(sys.executable, "-m", "grpc_tools.protoc", *includes, f"--python_out={folder}", *paths)
    sys.path.append(str(folder))
    return importlib.import_module(f"{name}_pb2")


class Registry(Server):
    """A registry with HTTPS and a login."""

    def __init__(self, broker):
        self.broker = broker
        super().__init__()
        self.url, certificate = f"https://{self.address}", str(self.folder / "server.crt")
        login = {"basic.auth.user.info": f"test:{PASSWORD}"}
        self.client = SchemaRegistryClient({"url": self.url, "ssl.ca.location": certificate, **login})
        trust = {"schema.registry.ssl.truststore.location": certificate, "schema.registry.ssl.truststore.type": "PEM"}
        self.settings = {
            "schema.registry.url": self.url,
            "basic.auth.credentials.source": "USER_INFO",
            **login,
            **trust,
        }

    def prepare(self):
        self.create_certificate()
        (self.folder / "node.pem").write_text(
            "".join((self.folder / f"server.{end}").read_text() for end in ["key", "crt"])
        )
        (self.folder / "users").write_text(f"test: {PASSWORD},user\n")
        settings = [f"listeners=https://{self.address}", "ssl.keystore.location=node.pem", "ssl.keystore.type=PEM"]
        settings += [
            "authentication.method=BASIC",
            "klamm.authentication.file=users",
            "kafkagroup.session.timeout.ms=6000",
        ]
        return [KLAMM, "registry", "-b", self.broker.address, *(f"--set={setting}" for setting in settings)]


class Converters(Case):
    maxDiff = 3000

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.registry, cls.database = Registry(cls.broker), Postgres()
        cls.addClassCleanup(cls.registry.kill)
        cls.addClassCleanup(cls.database.kill)

    def converter(self, name, **more):
        own = {**self.registry.settings, **{key.replace("_", "."): value for key, value in more.items()}}
        settings = {f"value.converter.{key}": value for key, value in own.items()}
        return {
            "key.converter": "StringConverter",
            "value.converter": f"io.confluent.connect.{name}Converter",
            **settings,
        }

    def produce(self, topic, serializer, values):
        producer = Producer({"bootstrap.servers": self.broker.address})
        for value in values:
            headers = []
            record = serializer(value, SerializationContext(topic, MessageField.VALUE, headers))
            producer.produce(topic, record, partition=0, headers=headers)
        self.assertEqual(producer.flush(60), 0)

    def sink(self, topic, *settings):
        """Starts a file sink, and returns a function that reads its file."""
        path = scratch() / "out"
        self.worker.put(
            topic, {"connector.class": "file-sink", "file": str(path), "format": "json", "topics": topic}, *settings
        )
        return lambda: [
            parsed(json.loads(line, parse_float=decimal.Decimal)) for line in path.read_text().split("\n")[:-1]
        ]

    def assert_arrives(self, read, expected):
        self.assertEqual(until(read, lambda rows: len(rows) >= len(expected)), expected)

    def captured(self, table, converter):
        """Writes the rows to a table, and returns the records of their changes."""
        self.database.sql(f"create table {table} (id serial primary key, {', '.join(map(' '.join, COLUMNS.items()))})")
        rows = ", ".join(f"({', '.join(map(literal, row.values()))})" for row in only(COLUMNS))
        self.database.sql(f"insert into {table} ({', '.join(COLUMNS)}) values {rows}")
        self.worker.put(
            table, capture(self.database, table), {"slot.name": table, "publication.name": table}, converter
        )
        return self.records(f"db.public.{table}")

    def records(self, topic):
        becomes(lambda: len(self.broker.consume(topic, "%o")), COUNT)
        consumer = Consumer({"bootstrap.servers": self.broker.address, "group.id": topic})
        self.addCleanup(consumer.close)
        consumer.assign([TopicPartition(topic, 0, 0)])
        return [
            (record.value(), SerializationContext(topic, MessageField.VALUE)) for record in consumer.consume(COUNT, 60)
        ]

    def assert_captured(self, rows, **readers):
        readers = {
            "token": uuid.UUID,
            "moment": lambda micros: EPOCH + micros * datetime.timedelta(microseconds=1),
            **readers,
        }
        readers.setdefault("day", lambda days: (EPOCH + datetime.timedelta(days)).date())
        read = [{name: readers.get(name, lambda same: same)(row[name]) for name in COLUMNS} for row in rows]
        self.assertEqual(read, only(COLUMNS))

    def test_avro_is_read(self):
        self.produce("avro", AvroSerializer(self.registry.client, AVRO), ROWS[:100])
        in_headers = AvroSerializer(
            self.registry.client, AVRO, conf={"schema.id.serializer": header_schema_id_serializer}
        )
        self.produce("avro", in_headers, ROWS[100:])
        self.assert_arrives(self.sink("avro", self.converter("avro.Avro")), ROWS)

    def test_protobuf_is_read(self):
        message = compiled(inner='syntax = "proto3"; message Inner { int32 n = 1; }', all=PROTO).All
        rows = only([field.name for field in message.DESCRIPTOR.fields])
        self.produce("protobuf", ProtobufSerializer(message, self.registry.client), [message(**row) for row in rows])
        self.assert_arrives(self.sink("protobuf", self.converter("protobuf.Protobuf")), rows)

    def test_json_is_read(self):
        self.produce("json", JSONSerializer(JSON, self.registry.client), only(JSON_TYPES))
        self.assert_arrives(self.sink("json", self.converter("json.JsonSchema")), only(JSON_TYPES))

    def test_avro_is_written(self):
        read = AvroDeserializer(self.registry.client)
        self.assert_captured([read(*record)["after"] for record in self.captured("a", self.converter("avro.Avro"))])

    def test_protobuf_is_written(self):
        records = self.captured("p", self.converter("protobuf.Protobuf", optional_for_nullables=True))
        text = self.registry.client.get_latest_version("db.public.p-value").schema.schema_str
        # As in Confluent's texts, the option of a decimal comes without the import that protoc needs.
        text = text.replace('import "confluent/type/decimal.proto";', 'import "meta.proto"; import "decimal.proto";')
        meta = """syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
            message Note { map<string, string> params = 2; } extend google.protobuf.FieldOptions { Note note = 50001; }"""
        number = (
            'syntax = "proto3"; package own; message Decimal { bytes value = 1; uint32 digits = 2; int32 scale = 3; }'
        )
        text = text.replace("confluent.field_meta", "confluent.note").replace("confluent.type.Decimal", "own.Decimal")
        read = ProtobufDeserializer(compiled(meta=meta, decimal=number, envelope=text).Envelope)
        rows = [read(*record).after for record in records]
        self.assert_captured(
            [
                {
                    **{name: getattr(row, name) for name in COLUMNS},
                    "maybe": row.maybe if row.HasField("maybe") else None,
                }
                for row in rows
            ],
            price=lambda price: decimal.Decimal(int.from_bytes(price.value, signed=True)).scaleb(-price.scale),
            list=list,
        )

    def test_json_is_written(self):
        read = JSONDeserializer(None, schema_registry_client=self.registry.client)
        self.assert_captured(
            [read(*record)["after"] for record in self.captured("j", self.converter("json.JsonSchema"))],
            single=narrow,
            raw=base64.b64decode,
            price=lambda text: decimal.Decimal(int.from_bytes(base64.b64decode(text), signed=True)).scaleb(-9),
        )

    def test_commands_agree_on_avro(self):
        settings = scratch() / "registry.properties"
        settings.write_text("".join(f"{name}={value}\n" for name, value in self.registry.settings.items()))
        self.produce("shown", AvroSerializer(self.registry.client, AVRO), ROWS)
        shown = self.broker.tool("consume", "shown", "--until-end", "--schema", "--registry-config", settings)
        rows = [json.loads(line) for line in shown.split("\n")]
        self.assertEqual([parsed({**row, "raw": base64.b64encode(row["raw"].encode("latin-1"))}) for row in rows], ROWS)
        options = ["--create", "--schema=latest", "--subject=shown-value", "--registry-config", settings]
        self.broker.tool("produce", "typed", *options, text=shown + "\n")
        read = AvroDeserializer(self.registry.client)
        self.assertEqual([read(*record) for record in self.records("typed")], ROWS)

    def test_no_record_is_skipped_while_the_registry_is_away(self):
        self.produce("away", lambda text, _: text, [b"no schema"])
        self.produce("away", AvroSerializer(self.registry.client, AVRO), ROWS)
        self.database.sql("create table waits (id integer primary key); insert into waits values (1), (2)")
        self.registry.kill()
        self.addCleanup(lambda: self.registry.process.poll() is None or self.registry.start())
        converter = self.converter("avro.Avro", retries_wait_ms=10)
        read = self.sink("away", converter, dead_letters("dead"))
        source = {"slot.name": "waits", "publication.name": "waits", "errors.tolerance": "all"}
        self.worker.put("waits", capture(self.database, "waits"), source, converter)
        for name in ["away", "waits"]:
            self.worker.shows(name, "no answer from the schema registry")
        self.registry.start()
        self.assert_arrives(read, ROWS)
        self.assertEqual(set(self.broker.consume("dead")), {"no schema"})
        becomes(lambda: len(self.broker.consume("db.public.waits", "%o")), 2)
