"""Clients of librdkafka that come and go. Each method is the life of one client."""

import bisect
import random
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import closing
from itertools import islice, product
from typing import Any

import topics
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

PLACES = list(product(topics.NUMBERED, range(topics.PARTITIONS)))
PATIENCE_SECONDS = 120


class Clients:
    def __init__(self, bootstrap: str, rate: int) -> None:
        self.config: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 2}
        self.pause = len(PLACES) / rate
        self.stopping = threading.Event()
        # When each offset was sent; all numbered partitions advance together.
        self.sent_at: list[float] = []
        self.acknowledged = 0
        self.committed = 0
        self.tailed = dict.fromkeys(PLACES, 0)
        self.latencies_ms: list[float] = []
        self.admin = AdminClient(self.config)
        for name, settings in topics.SETTINGS.items():
            self.create(name, topics.SEGMENTS | settings)

    def create(self, name: str, settings: dict[str, str]) -> None:
        self.admin.create_topics([NewTopic(name, topics.PARTITIONS, config=settings)])[name].result()

    def consumer(self, settings: dict[str, Any]) -> closing[Consumer]:
        own = {"group.id": str(uuid.uuid4()), "auto.offset.reset": "earliest"}
        return closing(Consumer(self.config | own | settings))

    def offset_at(self, moment: float) -> int:
        return bisect.bisect(self.sent_at, moment)

    def produce(self) -> None:
        settings = {"enable.idempotence": True, "delivery.timeout.ms": 0, "linger.ms": 1}
        producer = Producer(self.config | settings | {"on_delivery": self.delivered})
        until = time.monotonic() + 60
        while time.monotonic() < until and not self.stopping.is_set():
            offset = len(self.sent_at)
            self.sent_at.append(time.time())
            for topic, partition in PLACES:
                key, value = topics.record(topic, partition, offset)
                producer.produce(topic, value, key, partition)
            due = time.monotonic() + self.pause
            while (left := due - time.monotonic()) > 0:
                producer.poll(left + 0.001)
        assert producer.flush(PATIENCE_SECONDS) == 0, "records are not acknowledged"
        self.acknowledged = len(self.sent_at)

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        assert not error, error
        self.latencies_ms.append((message.latency() or 0) * 1000)

    def transact(self) -> None:
        producer = Producer(self.config | {"transactional.id": str(uuid.uuid4())})
        producer.init_transactions(PATIENCE_SECONDS)
        for commits in (True, False, True) * 5:
            producer.begin_transaction()
            value = str(self.committed) if commits else "aborted"
            for partition in range(topics.PARTITIONS):
                producer.produce(topics.TRANSACTIONS, value, partition=partition)
            producer.flush(PATIENCE_SECONDS)
            (producer.commit_transaction if commits else producer.abort_transaction)(PATIENCE_SECONDS)
            self.committed += commits
            self.stopping.wait(1)

    def tail(self) -> None:
        """Continues the group's work. Records may repeat after a lost commit; none is skipped."""
        until = time.monotonic() + random.uniform(20, 100)
        with self.consumer({"group.id": "tail", "group.protocol": "consumer"}) as consumer:
            consumer.subscribe(list(topics.NUMBERED))
            while time.monotonic() < until and not self.stopping.is_set():
                for message in consumer.consume(1000, 1):
                    topic, partition, offset = topics.checked(message)
                    expected = self.tailed[topic, partition]
                    assert offset <= expected or topic == "compacted", (
                        f"{topic}-{partition}: the group skipped from {expected} to {offset}"
                    )
                    self.tailed[topic, partition] = max(expected, offset + 1)

    def look_back(self) -> None:
        """Reads a hundred records from any time of the run, from the tier or from the disk."""
        if not self.stopping.wait(10) and self.acknowledged > 100:
            first = random.randrange(self.acknowledged - 100)
            topic = random.choice(["tiered", "kept"])
            messages = self.read(topic, random.randrange(topics.PARTITIONS), first)
            offsets = [topics.checked(message)[2] for message in islice(messages, 100)]
            assert offsets == list(range(first, first + 100)), f"{topic}: read {offsets} from {first}"

    def visit(self) -> None:
        """Creates a topic, passes a record through it in a new classic group, and deletes it."""
        name = f"visit-{uuid.uuid4()}"
        self.create(name, topics.TIERED)
        producer = Producer(self.config | {"client.id": name, "enable.idempotence": True})
        producer.produce(name, name)
        assert producer.flush(PATIENCE_SECONDS) == 0, f"{name} takes no record"
        with self.consumer({"client.id": name}) as consumer:
            consumer.subscribe([name])
            message = consumer.poll(PATIENCE_SECONDS)
            assert message is not None and message.value() == name.encode(), f"{name} lost its record"
        self.admin.delete_topics([name])[name].result()

    def read(self, topic: str, partition: int, offset: int) -> Iterator[Message]:
        """Yields the committed records from an offset to the end."""
        settings = {"enable.partition.eof": True, "check.crcs": True, "queued.min.messages": 1000}
        with self.consumer(settings | {"fetch.queue.backoff.ms": 10}) as consumer:
            consumer.assign([TopicPartition(topic, partition, offset)])
            while (message := consumer.poll(PATIENCE_SECONDS)) is not None:
                if (error := message.error()) and error.code() == KafkaError._PARTITION_EOF:
                    return
                yield message
        raise AssertionError(f"{topic}-{partition} cannot be read to its end")
