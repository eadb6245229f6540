"""librdkafka, as ../__init__.py describes it. The tuned settings are in librdkafka.properties."""

import os
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer


def report(event: str) -> None:
    # One write keeps the lines of the two threads apart.
    os.write(sys.stdout.fileno(), f"{event}\n".encode())


def delivered(error: KafkaError | None, _: Message) -> None:
    report(f"write-failed {error}" if error else "write")


def write(producer: Producer) -> None:
    while True:
        producer.produce("written", b"x", on_delivery=delivered)
        producer.poll(0)
        time.sleep(0.1)


def read(consumer: Consumer) -> None:
    consumer.subscribe(["read"])
    while True:
        if not any(record.error() is None for record in consumer.consume(500, 0.1)):
            continue
        report("read")
        try:
            errors = [partition.error for partition in consumer.commit(asynchronous=False) if partition.error]
        except KafkaException as error:
            errors = [error.args[0]]
        report(f"commit-failed {errors}" if errors else "commit")


servers, group, kind = sys.argv[1:]
lines = Path("librdkafka.properties").read_text().split() if kind == "tuned" else []
settings = {"bootstrap.servers": servers} | dict(line.split("=") for line in lines)
threading.Thread(target=write, args=[Producer(settings)], daemon=True).start()
read(Consumer(settings | {"group.id": group, "enable.auto.commit": "false"}))
