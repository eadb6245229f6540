"""Transactions that commit, abort, are fenced and time out: BOOTSTRAP NAME."""

import sys

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from expectations import expect, fail, reconnecting

BOOTSTRAP, NAME = sys.argv[1:]
SECONDS = 60
PARTITIONS = range(2)


def initialized(transactional_id: str, timeout_ms: int = 600_000) -> Producer:
    settings = reconnecting(BOOTSTRAP, transactional_id=NAME + transactional_id, transaction_timeout_ms=timeout_ms)
    producer = Producer(settings)
    producer.init_transactions(SECONDS)
    producer.list_topics(NAME, SECONDS)
    return producer


def begin(producer: Producer, value: str) -> None:
    producer.begin_transaction()
    for partition in PARTITIONS:
        producer.produce(NAME, value, partition=partition)
    producer.flush(SECONDS)


def send_offset(producer: Producer, offset: int) -> None:
    producer.send_offsets_to_transaction([TopicPartition(NAME, 0, offset)], reader.consumer_group_metadata(), SECONDS)


def expect_next(value: str, offset: int) -> None:
    """Expects this record next on each partition, and this committed offset."""
    values = [message.value() for message in reader.consume(len(PARTITIONS), SECONDS)]
    expect("the next committed records", values, [value.encode()] * len(PARTITIONS))
    expect("the committed offset", reader.committed([TopicPartition(NAME, 0)], SECONDS)[0].offset, offset)


def expect_no_commit(producer: Producer) -> None:
    try:
        producer.commit_transaction(SECONDS)
    except KafkaException as error:
        expect(f"{error} to end the transaction", error.args[0].fatal() or error.args[0].txn_requires_abort(), True)
    else:
        fail("the commit to be refused", "it succeeded")


admin = AdminClient(reconnecting(BOOTSTRAP))
admin.create_topics([NewTopic(NAME, len(PARTITIONS), 1)])[NAME].result(SECONDS)
reader = Consumer(reconnecting(BOOTSTRAP, group_id=NAME, enable_auto_commit=False, isolation_level="read_committed"))
reader.assign([TopicPartition(NAME, partition, OFFSET_BEGINNING) for partition in PARTITIONS])

first = initialized("a")
begin(first, "committed")
send_offset(first, 1)
first.commit_transaction(SECONDS)
begin(first, "aborted")
send_offset(first, 2)
first.abort_transaction(SECONDS)
expect_next("committed", 1)

begin(first, "fenced")
send_offset(first, 3)
second = initialized("a")
expect_no_commit(first)

slow = initialized("b", timeout_ms=1500)
begin(slow, "timed out")
begin(second, "behind the time-out")
second.commit_transaction(SECONDS)
expect_next("behind the time-out", 1)
expect_no_commit(slow)
reader.close()
