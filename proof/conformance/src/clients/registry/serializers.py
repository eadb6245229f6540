"""Confluent's serializers write records that klamm consume reads, and read those of klamm produce."""

import json
import subprocess
import sys
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from expectations import consume_partitions, expect, fail
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    text_format,
    timestamp_pb2,
)

BOOTSTRAP, URL, TOPIC, KLAMM = sys.argv[1:]
ORDER = {"id": 7, "buyer": {"name": "Zoë"}, "counts": {"tea": 2}, "note": "gift", "at": "2030-01-02T03:04:05Z"}
PROTO_FILES = [
    """name: "buyer.proto" package: "shop" syntax: "proto3"
    message_type { name: "Buyer" field { name: "name" number: 1 type: TYPE_STRING } }""",
    """name: "order.proto" package: "shop" syntax: "proto3"
    dependency: ["buyer.proto", "google/protobuf/timestamp.proto"]
    message_type { name: "Unused" }
    message_type {
      name: "Order"
      field { name: "id" number: 1 type: TYPE_INT64 }
      field { name: "buyer" number: 2 type: TYPE_MESSAGE type_name: ".shop.Buyer" }
      field { name: "counts" number: 3 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Order.CountsEntry" }
      field { name: "note" number: 4 type: TYPE_STRING oneof_index: 0 proto3_optional: true }
      field { name: "at" number: 5 type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" }
      oneof_decl { name: "_note" }
      nested_type {
        name: "CountsEntry" options { map_entry: true }
        field { name: "key" number: 1 type: TYPE_STRING } field { name: "value" number: 2 type: TYPE_INT32 }
      }
    }""",
]


def registry() -> SchemaRegistryClient:
    """Returns a client with an empty cache, so that each step asks the registry."""
    return SchemaRegistryClient({"url": URL})


def klamm(*arguments: str, text: str = "") -> str:
    command = [KLAMM, *arguments, "--bootstrap-server", BOOTSTRAP]
    done = subprocess.run(command, input=text, capture_output=True, encoding="utf-8", check=False)
    expect(f"the errors of klamm {arguments[0]}", (done.returncode, done.stderr), (0, ""))
    return done.stdout


def exchange(name: str, serializer: Any, deserializer: Any, value: Any, *options: str) -> None:
    topic = f"{TOPIC}-{name}"
    klamm("topic", "create", topic, "--partitions", "1")
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    configs: list[dict[str, Any]] = [
        {},
        {"schema.id.serializer": header_schema_id_serializer},
        {"auto.register.schemas": False},
        {"auto.register.schemas": False, "use.latest.version": True},
    ]
    for config in configs:
        context = SerializationContext(topic, MessageField.VALUE, [])
        producer.produce(topic, serializer(config)(value, context), headers=context.headers)
    expect("unsent records", producer.flush(60), 0)
    klamm("produce", topic, "--schema", "latest", "--registry", URL, *options, text=json.dumps(ORDER))

    records: list[Any] = []
    consume_partitions(BOOTSTRAP, topic, 1, records.append)
    read = [deserializer(it.value(), SerializationContext(topic, MessageField.VALUE, it.headers())) for it in records]
    expect(f"{name} read by Python", read, [value] * 5)
    printed = klamm("consume", topic, "--until-end", "--schema", "--registry", URL).splitlines()
    expect(f"{name} read by klamm consume", [json.loads(line) for line in printed], [ORDER] * 5)
    expect(f"versions of {name}", registry().get_versions(f"{topic}-value"), [1])


def with_reference(kind: str, schema: Any, name: str, referenced: Any) -> Schema:
    registry().register_schema(name, Schema(json.dumps(referenced), kind))
    return Schema(json.dumps(schema), kind, [SchemaReference(name, name, 1)])


def record(title: str, **fields: Any) -> dict[str, Any]:
    return {"type": "record", "name": title, "fields": [{"name": name, "type": of} for name, of in fields.items()]}


def avro() -> None:
    counts = {"type": "map", "values": "int"}
    order = record("Order", id="long", buyer="Buyer", counts=counts, note=["null", "string"], at="string")
    schema = with_reference("AVRO", order, "Buyer", record("Buyer", name="string"))
    exchange("avro", lambda conf: AvroSerializer(registry(), schema, conf=conf), AvroDeserializer(registry()), ORDER)
    try:
        registry().register_schema("Buyer", Schema(json.dumps(record("Buyer", name="int")), "AVRO"))
        fail("an incompatible schema to be refused", "an id")
    except SchemaRegistryError as error:
        expect("the status of an incompatible schema", error.http_status_code, 409)


def json_schema() -> None:
    order = {"title": "Order", "type": "object", "properties": {"buyer": {"$ref": "buyer.json"}}}
    schema = with_reference("JSON", order, "buyer.json", {"type": "object", "required": ["name"]})
    deserializer = JSONDeserializer(None, schema_registry_client=registry())
    exchange("json", lambda conf: JSONSerializer(schema, registry(), conf=conf), deserializer, ORDER)


def protobuf() -> None:
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in PROTO_FILES:
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))
    deserializer = ProtobufDeserializer(order, schema_registry_client=registry())
    value = json_format.ParseDict(ORDER, order())
    exchange("proto", lambda conf: ProtobufSerializer(order, registry(), conf), deserializer, value, "--message=Order")


avro()
json_schema()
protobuf()
