"""Numbers as records: produce|copied|counted BOOTSTRAP TOPIC FROM TO."""

import sys
import time
from collections import Counter
from collections.abc import Iterator

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    KafkaError,
    Producer,
    TopicPartition,
)
from expectations import expect, fail, reconnecting

IDLE_SECONDS_MAX = 180


def produce(bootstrap: str, topic: str, numbers: range) -> None:
    producer = Producer(reconnecting(bootstrap, enable_idempotence=True, batch_num_messages=20))
    outcomes: list[KafkaError | None] = []
    for number in numbers:
        producer.produce(topic, str(number), str(number), on_delivery=lambda error, _: outcomes.append(error))
    producer.flush(IDLE_SECONDS_MAX)
    expect("records delivered", sum(error is None for error in outcomes), len(numbers))


def committed(bootstrap: str, topic: str, count: int) -> Iterator[tuple[str, int]]:
    """Yields `count` committed records of partition 0, and fails if more follow."""
    settings = reconnecting(bootstrap, group_id="unused", enable_auto_commit=False, enable_partition_eof=True)
    consumer = Consumer(settings | {"isolation.level": "read_committed"})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    seen, seen_at = 0, time.monotonic()
    while True:
        if time.monotonic() > seen_at + IDLE_SECONDS_MAX:
            fail(f"{count} committed records in {topic}", seen)
        message = consumer.poll(1)
        if message is not None and not message.error():
            seen, seen_at = seen + 1, time.monotonic()
            yield (message.key() or b"").decode(), int(message.value() or b"")
        elif seen >= count:
            break
    consumer.close()
    expect(f"committed records in {topic}", seen, count)


def copied(bootstrap: str, topic: str, numbers: range) -> None:
    for expected, (_, number) in enumerate(committed(bootstrap, topic, len(numbers)), numbers.start):
        expect("the next number", number, expected)


def counted(bootstrap: str, topic: str, numbers: range) -> None:
    totals = Counter("".join(map(str, numbers)))
    counts: Counter[str] = Counter()
    for word, count in committed(bootstrap, topic, totals.total()):
        counts[word] += 1
        expect(f"the next count of {word}", count, counts[word])
    expect("the last counts", counts, totals)


ACTIONS = {"produce": produce, "copied": copied, "counted": counted}
ACTIONS[sys.argv[1]](sys.argv[2], sys.argv[3], range(int(sys.argv[4]), int(sys.argv[5])))
