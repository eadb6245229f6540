"""Produces or consumes without pause and prints a line for each record that got through.

librdkafka.py BOOTSTRAP TOPIC produce|produce-idempotent|consume
"""

import sys
import time

from confluent_kafka import OFFSET_END, Consumer, KafkaError, Message, Producer, TopicPartition

PAUSE_SECONDS = 0.02


def produce(bootstrap: str, topic: str, idempotent: bool) -> None:
    config = {"bootstrap.servers": bootstrap, "enable.idempotence": idempotent}
    producer = Producer(config)

    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is None:
            print("record", flush=True)

    while True:
        producer.produce(topic, b"x", partition=0, on_delivery=delivered)
        due = time.monotonic() + PAUSE_SECONDS
        producer.poll(PAUSE_SECONDS)
        time.sleep(max(0.0, due - time.monotonic()))


def consume(bootstrap: str, topic: str) -> None:
    config = {"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "latest"}
    consumer = Consumer(config)
    # On a new Kafka cluster, librdkafka can wait for a committed offset for ever. The group has none anyway.
    consumer.assign([TopicPartition(topic, 0, OFFSET_END)])
    while True:
        message = consumer.poll(1)
        if message is not None and message.error() is None:
            print("record", flush=True)


bootstrap, topic, work = sys.argv[1:]
if work == "consume":
    consume(bootstrap, topic)
produce(bootstrap, topic, work == "produce-idempotent")
