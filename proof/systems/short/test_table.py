"""Records of Confluent's Avro serializer become an Iceberg table, which pyiceberg reads through the catalog."""

import json
import unittest
from datetime import UTC, datetime
from decimal import Decimal

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from harness.waiting import becomes
from tables.lake import Dev, by_pyiceberg

FIELDS = {
    "id": "long",
    "item": ["null", "string"],
    "price": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2},
    "placed": {"type": "long", "logicalType": "timestamp-micros"},
}
SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": name, "type": of} for name, of in FIELDS.items()]}


def order(number):
    return {
        "id": number,
        "item": f"rope é{number}" if number % 3 else None,
        "price": Decimal("123456789012345678.90") - number,
        "placed": datetime(2024, 2, 29, 12, 0, 0, number, UTC),
    }


class Table(unittest.TestCase):
    def test_pyiceberg_reads_a_topic(self):
        dev = Dev()
        self.addCleanup(dev.kill)
        dev.tool("topic", "create", "orders", "--partitions", 2)
        producer = Producer({"bootstrap.servers": dev.address})
        serialize = AvroSerializer(SchemaRegistryClient({"url": dev.registry}), json.dumps(SCHEMA))

        def send(numbers):
            for number in numbers:
                value = serialize(order(number), SerializationContext("orders", MessageField.VALUE))
                producer.produce("orders", value, partition=number % 2)
            self.assertEqual(producer.flush(90), 0)

        def rows(where="true"):
            found = by_pyiceberg(dev.url, "orders", where)
            return sorted(({name: row[name] for name in FIELDS} for row in found), key=lambda row: row["id"])

        send(range(100))
        dev.create_table("orders")
        becomes(rows, [order(number) for number in range(100)])
        send(range(100, 200))
        becomes(rows, [order(number) for number in range(200)])
        # pyiceberg leaves files out by the bounds in the manifests, so wrong bounds would lose these rows.
        self.assertEqual(rows("id >= 99 and id <= 100"), [order(99), order(100)])
