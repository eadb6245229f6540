"""Writes transactions with librdkafka, and reads them in a consumer group. testimony.rs has the lines that it prints.

judge.py BOOTSTRAP TOPIC PRODUCER PARTITIONS RECORDS_PER_TRANSACTION

A line of input stops the writer, and the end of the input ends the program.
"""

import itertools
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

BOOTSTRAP, TOPIC, PRODUCER = sys.argv[1:4]
PARTITIONS, SIZE = map(int, sys.argv[4:6])
PATIENCE_SECONDS = 10
# A new consumer asks for its committed offsets, which a deposed coordinator could answer wrongly.
CONSUMER_LIFE_SECONDS = 15
COMMIT_SECONDS = 0.5
SETTINGS = {"bootstrap.servers": BOOTSTRAP, "socket.timeout.ms": 5000, "reconnect.backoff.max.ms": 1000}

transactions = itertools.count()
stopping = threading.Event()


def say(*words: object) -> None:
    # One write for a line, so that the threads' lines do not mix.
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def say_record(event: str, record: Message) -> None:
    say(event, record.partition(), record.offset(), (record.value() or b"").decode())


def sent(error: KafkaError | None, record: Message) -> None:
    if error is None and record.offset() is not None:
        say_record("sent", record)


def write() -> bool:
    producer = Producer({**SETTINGS, "transactional.id": "librdkafka", "transaction.timeout.ms": 10000})
    try:
        producer.init_transactions(PATIENCE_SECONDS)
        while True:
            time.sleep(0.2)
            transaction = next(transactions)
            producer.begin_transaction()
            for sequence in range(transaction * SIZE, (transaction + 1) * SIZE):
                producer.produce(TOPIC, f"{PRODUCER} {sequence}", partition=sequence % PARTITIONS, on_delivery=sent)
            producer.flush(PATIENCE_SECONDS)
            if transaction % 5 == 4:
                producer.abort_transaction(PATIENCE_SECONDS)
                continue
            is_last = stopping.is_set()
            say("committing", PRODUCER, transaction)
            producer.commit_transaction(PATIENCE_SECONDS)
            say("committed", PRODUCER, transaction)
            if is_last:
                say("stopped")
                return True
    finally:
        producer.purge()


def read() -> bool:
    own = {"group.id": "librdkafka", "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000}
    reading = {"enable.auto.commit": False, "isolation.level": "read_committed", "auto.offset.reset": "earliest"}
    consumer = Consumer({**SETTINGS, **own, **reading})
    unsaved: dict[int, int] = {}

    def assigned(_consumer: Consumer, _partitions: list[TopicPartition]) -> None:
        unsaved.clear()
        say("assigned")

    try:
        consumer.subscribe([TOPIC], on_assign=assigned)
        began = saved_at = time.monotonic()
        while time.monotonic() < began + CONSUMER_LIFE_SECONDS:
            record = consumer.poll(COMMIT_SECONDS)
            if record is not None and record.error():
                print(record.error(), file=sys.stderr)
            elif record is not None:
                say_record("read", record)
                unsaved[record.partition() or 0] = (record.offset() or 0) + 1
            if unsaved and time.monotonic() > saved_at + COMMIT_SECONDS:
                offsets = [TopicPartition(TOPIC, partition, offset) for partition, offset in unsaved.items()]
                for saved in consumer.commit(offsets=offsets, asynchronous=False):
                    if saved.error is None:
                        say("saved", saved.partition, saved.offset)
                unsaved.clear()
                saved_at = time.monotonic()
        return False
    finally:
        consumer.close()


def repeat(client: Callable[[], bool]) -> None:
    """Runs a client again and again until it returns true. Errors that are not Kafka's end the program."""
    try:
        while True:
            try:
                if client():
                    return
            except KafkaException as error:
                print(error, file=sys.stderr)
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        os._exit(1)


for work in (write, read):
    threading.Thread(target=repeat, args=[work]).start()
for _ in sys.stdin:
    stopping.set()
os._exit(0)
