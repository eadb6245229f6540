"""Writes and reads records with librdkafka, and reads batches from a node's files."""

from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition


def write(broker: str, topic: str, values: list[str], settings: dict[str, Any] | None = None, **record: Any) -> None:
    """Each value is also its key."""
    producer = Producer({"bootstrap.servers": broker} | (settings or {}))
    errors: list[object] = []
    for value in values:
        producer.produce(topic, value, value, on_delivery=lambda error, _: errors.append(error), **record)
    producer.flush(60)
    assert len(errors) == len(values) and all(it is None for it in errors), set(map(str, errors))


def read(broker: str, topic: str, partitions: int = 1, group: str = "nobody") -> list[tuple[int, int, int, str]]:
    """Returns the partition, offset, timestamp and value of the committed records from the group's offsets on."""
    settings = {"enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": broker, "group.id": group, "fetch.wait.max.ms": 20} | settings)
    consumer.assign([TopicPartition(topic, index) for index in range(partitions)])
    records: list[Any] = []
    ended: set[int] = set()
    while len(ended) < partitions:
        it: Any = consumer.poll(60)
        if it.error():
            assert it.error().code() == KafkaError._PARTITION_EOF, it.error()
            ended.add(it.partition())
        else:
            records.append((it.partition(), it.offset(), it.timestamp()[1], it.value().decode()))
    consumer.close()
    return sorted(records)


def values(broker: str, topic: str) -> list[str]:
    return [record[3] for record in read(broker, topic)]


def batches(partition: Path) -> list[bytes]:
    """Leaves out batches without records, with which a restore spans the gaps of compaction."""
    found = []
    for segment in sorted(partition.glob("*.log")):
        content, at = segment.read_bytes(), 0
        while length := int.from_bytes(content[at + 8 : at + 12], "big"):
            found.append(content[at : at + 12 + length])
            at += 12 + length
    return [batch for batch in found if any(batch[57:61])]


def producer_of(batch: bytes) -> int:
    return int.from_bytes(batch[43:51], "big", signed=True)


def is_marker(batch: bytes) -> bool:
    return bool(batch[22] & 0x20)
