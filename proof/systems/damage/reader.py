"""Reads topics with librdkafka's defaults, which ask for committed records and check no CRC.

The consumer runs in a process of its own, because some damaged batches make librdkafka abort.
"""

import multiprocessing
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

# A wait gives its topics up when none of them has been done for this long.
STALL_SECONDS = 45
SETTINGS = {
    "group.id": "judge",
    "enable.auto.commit": False,
    "fetch.wait.max.ms": 50,
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": 1000,
    "log_level": 0,
}

Values = dict[int, bytes]


def read(bootstrap: str, topics: Sequence[str], last: bytes) -> dict[str, Values | None]:
    """Returns each topic's values by offset, up to the value `last`. None for a topic that makes librdkafka abort."""
    try:
        with ProcessPoolExecutor(1, multiprocessing.get_context("forkserver")) as pool:
            return {**pool.submit(consume, bootstrap, topics, last).result()}
    except BrokenProcessPool:
        if len(topics) == 1:
            return {topics[0]: None}
        half = len(topics) // 2
        return read(bootstrap, topics[:half], last) | read(bootstrap, topics[half:], last)


def consume(bootstrap: str, topics: Sequence[str], last: bytes) -> dict[str, Values]:
    consumer = Consumer({"bootstrap.servers": bootstrap, **SETTINGS})
    consumer.assign([TopicPartition(name, 0, OFFSET_BEGINNING) for name in topics])
    got: dict[str, Values] = {name: {} for name in topics}
    left = set(topics)

    deadline = time.monotonic() + STALL_SECONDS
    while left and time.monotonic() < deadline:
        records: list[Any] = consumer.consume(10_000, 0.1)
        for record in records:
            if record.error():
                continue
            got[record.topic()][record.offset()] = record.value() or b""
            if record.value() == last:
                left.discard(record.topic())
                deadline = time.monotonic() + STALL_SECONDS

    consumer.close()
    return got
