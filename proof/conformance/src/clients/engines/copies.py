"""The input of a job, and the comparison of its output: fill|compare BOOTSTRAP TOPIC PARTITIONS COUNT.

The numbers below COUNT go round the partitions. Each is the key of a record whose value is its square.
"""

# mypy: allow-untyped-calls

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from expectations import expect, fail, reconnecting

SECONDS_MAX = 90
TRANSACTION_SIZE = 150

Record = tuple[bytes | None, bytes | None]


def record(number: int) -> tuple[bytes, bytes]:
    return b"%d" % number, b"%d" % number**2


def fill(bootstrap: str, topic: str, partitions: int, count: int) -> None:
    """Follows each committed transaction with an aborted one, which no job may copy."""
    producer = Producer(reconnecting(bootstrap, transactional_id=f"fill-{topic}"))
    producer.init_transactions(SECONDS_MAX)
    for first in range(0, count, TRANSACTION_SIZE):
        producer.begin_transaction()
        for number in range(first, min(first + TRANSACTION_SIZE, count)):
            key, value = record(number)
            producer.produce(topic, key=key, value=value, partition=number % partitions)
        producer.commit_transaction(SECONDS_MAX)
        producer.begin_transaction()
        for partition in range(partitions):
            producer.produce(topic, key=b"-1", value=b"aborted", partition=partition)
        expect("unsent records", producer.flush(SECONDS_MAX), 0)
        producer.abort_transaction(SECONDS_MAX)


def read(bootstrap: str, topic: str, partitions: int, isolation: str, count: int) -> list[list[Record]]:
    """Reads each partition to its end, and on until `count` records have come: markers follow a commit's answer."""
    settings = reconnecting(bootstrap, group_id="unused", enable_auto_commit=False, enable_partition_eof=True)
    consumer = Consumer(settings | {"isolation.level": isolation})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    records: list[list[Record]] = [[] for _ in range(partitions)]
    at_end = [False] * partitions
    while not all(at_end) or sum(map(len, records)) < count:
        message = consumer.poll(SECONDS_MAX)
        if message is None:
            fail(f"{count} records and the end of each partition with {isolation}", list(map(len, records)))
        elif error := message.error():
            expect("the only error", error.code(), KafkaError._PARTITION_EOF)
            at_end[message.partition()] = True
        else:
            at_end[message.partition()] = False
            records[message.partition()].append((message.key(), message.value()))
    consumer.close()
    return records


def compare(bootstrap: str, topic: str, partitions: int, count: int) -> None:
    """Expects each number once and in order, and prints how many aborted records lie between them."""
    for partition, records in enumerate(read(bootstrap, topic, partitions, "read_committed", count)):
        numbers = range(partition, count, partitions)
        for number, came in zip(numbers, records, strict=False):
            expect(f"the next record of partition {partition}", came, record(number))
        expect(f"committed records in partition {partition}", len(records), len(numbers))
    print(sum(map(len, read(bootstrap, topic, partitions, "read_uncommitted", count))) - count)


{"fill": fill, "compare": compare}[sys.argv[1]](sys.argv[2], sys.argv[3], int(sys.argv[4]), int(sys.argv[5]))
