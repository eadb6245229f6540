"""Adds one record to each partition of many topics, and reads back those of all rounds so far.

Arguments: the bootstrap server, the number of topics, and the round, counted from 0.
"""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from expectations import expect, reconnecting, wait

PARTITIONS = range(1000)


def write(bootstrap: str, topic: str, turn: int) -> None:
    producer = Producer(reconnecting(bootstrap, enable_idempotence=True))
    producer.list_topics(topic, timeout=120)
    for index in PARTITIONS:
        producer.produce(topic, f"{topic} {index} {turn}", partition=index)
    expect(f"unsent records of {topic}", producer.flush(120), 0)


def read(bootstrap: str, topic: str, turns: int) -> None:
    consumer = Consumer(reconnecting(bootstrap, group_id="unused", enable_auto_commit=False, fetch_wait_max_ms=20))
    consumer.assign([TopicPartition(topic, index, 0) for index in PARTITIONS])
    missing = {(index, turn): f"{topic} {index} {turn}".encode() for index in PARTITIONS for turn in range(turns)}

    def has_all() -> bool:
        for message in consumer.consume(len(missing), timeout=1):
            place = (message.partition() or 0, message.offset() or 0)
            expect(f"the record of {topic} at {place}", message.value(), missing.pop(place, None))
        return not missing

    wait(f"all records of {topic}", has_all)
    consumer.close()


def main(bootstrap: str, count: int, turn: int) -> None:
    admin = AdminClient(reconnecting(bootstrap))
    topics = [f"many-{number}" for number in range(count)]
    for topic in topics if turn == 0 else []:
        admin.create_topics([NewTopic(topic, len(PARTITIONS), 1)])[topic].result()
    for topic in topics:
        write(bootstrap, topic, turn)
        read(bootstrap, topic, turn + 1)


main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
