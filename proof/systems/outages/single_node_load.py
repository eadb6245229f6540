"""The clients of `single_node`. They print each acknowledgement as a line, until they are killed.

usage: python3 -m outages.single_node_load BROKER ROUND

They have a process of their own, because librdkafka can hang in a call whose broker is killed.
"""

import itertools
import os
import sys
import threading
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

RECORDS, TRANSACTIONS = "records", "transactions"
PARTITIONS = 4
GROUP, TRANSACTIONAL_GROUP = "committer", "copier"
TRANSACTIONAL_ID = "writer"
# Offsets rise from one round to the next, so that a lost commit shows as a lower offset.
OFFSETS_PER_ROUND = 1_000_000


def client_settings(broker: str) -> dict[str, Any]:
    return {"bootstrap.servers": broker, "log_level": 0, "retry.backoff.ms": 20, "reconnect.backoff.max.ms": 200}


def report(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())


def produce(broker: str, round_number: int) -> None:
    def note(error: KafkaError | None, message: Message) -> None:
        if error is None:
            report(f"record {message.partition()} {message.offset()} {(message.key() or b'').decode()}")

    producer = Producer({**client_settings(broker), "enable.idempotence": True, "linger.ms": 0})
    for number in itertools.count():
        value = bytes(number * 37 % 3000)
        producer.produce(RECORDS, value, f"{round_number}-{number}", number % PARTITIONS, on_delivery=note)
        # A few records are always in flight.
        producer.poll(0.1 if len(producer) >= 8 else 0.001)


def commit(broker: str, round_number: int) -> None:
    consumer = Consumer({**client_settings(broker), "group.id": GROUP})
    for offset in itertools.count(round_number * OFFSETS_PER_ROUND):
        consumer.commit(offsets=[TopicPartition(RECORDS, 0, offset)], asynchronous=False)
        report(f"commit {offset}")


def transact(broker: str, round_number: int) -> None:
    consumer = Consumer({**client_settings(broker), "group.id": TRANSACTIONAL_GROUP})
    producer = Producer({**client_settings(broker), "transactional.id": TRANSACTIONAL_ID, "linger.ms": 0})
    producer.init_transactions()
    for offset in itertools.count(round_number * OFFSETS_PER_ROUND):
        name = f"transaction-{offset}"
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce(TRANSACTIONS, b"part", name, partition)
        producer.send_offsets_to_transaction([TopicPartition(RECORDS, 0, offset)], consumer.consumer_group_metadata())
        producer.flush()

        if offset % 3 == 1:
            producer.abort_transaction()
            report(f"abort {name}")
        else:
            producer.commit_transaction()
            report(f"transaction {name} {offset}")


if __name__ == "__main__":
    for client in (produce, commit, transact):
        threading.Thread(target=client, args=(sys.argv[1], int(sys.argv[2]))).start()
