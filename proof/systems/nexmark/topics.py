"""The broker of a run: it takes the events, says how far an application is, and returns its results."""

import time
from collections.abc import Iterable
from dataclasses import dataclass

from confluent_kafka import ConsumerGroupTopicPartitions, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined, unused-ignore]

from harness.cluster import Broker
from harness.waiting import PATIENCE_SECONDS
from nexmark.events import Event

# A killed instance loses its tasks after three seconds, and no start waits for further instances.
GROUP_SETTINGS = [
    "group.streams.initial.rebalance.delay.ms=0",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    "group.streams.min.session.timeout.ms=3000",
    "group.streams.session.timeout.ms=3000",
]
PACED_EVERY_EVENTS = 100
LATEST = OffsetSpec.latest()  # type: ignore[no-untyped-call, unused-ignore]

# The keys are a topic and a partition.
Offsets = dict[tuple[str, int], int]


@dataclass(frozen=True)
class Progress:
    """Two of these are equal if an application has neither committed nor written a record between them."""

    # Of the input and the repartition topics.
    committed: Offsets
    # Of those, and of the output.
    ends: Offsets

    def committed_in(self, wanted: str) -> int:
        return sum(offset for (topic, _), offset in self.committed.items() if topic == wanted)


class Topics(Broker):
    def __init__(self, partitions: int) -> None:
        super().__init__()
        self.partitions = partitions
        self.admin = AdminClient({"bootstrap.servers": self.address})

    def prepare(self) -> list[str]:
        return [*super().prepare(), *(f"--set={setting}" for setting in GROUP_SETTINGS)]

    def create(self, topic: str) -> None:
        self.tool("topic", "create", topic, "--partitions", self.partitions)

    def send(self, topic: str, events: Iterable[Event], per_second: int | None = None) -> None:
        """Returns when all events are stored."""
        failures: list[KafkaError | None] = []

        def on_failure(error: KafkaError | None, _: Message) -> None:
            failures.append(error)

        settings = {"enable.idempotence": True, "queue.buffering.max.messages": 0, "delivery.report.only.error": True}
        producer = Producer({"bootstrap.servers": self.address, "on_delivery": on_failure, **settings})
        began = time.monotonic()
        for number, event in enumerate(events):
            if per_second and number % PACED_EVERY_EVENTS == 0:
                time.sleep(max(0, began + number / per_second - time.monotonic()))
            producer.produce(topic, event.line, partition=event.partition, timestamp=event.time_ms)

        unsent = producer.flush(PATIENCE_SECONDS)
        assert not unsent and not failures, f"{topic} lacks {unsent + len(failures)} events: {failures[:1]}"

    def progress(self, application: str, source: str) -> Progress:
        topics = self.admin.list_topics(timeout=PATIENCE_SECONDS).topics
        own = [topic for topic in topics if topic.startswith(f"{application}-")]
        read = [source, *(topic for topic in own if topic.endswith("-repartition"))]
        partitions = [TopicPartition(topic, number) for topic in read for number in topics[topic].partitions]
        output = [TopicPartition(f"{application}-output", number) for number in range(self.partitions)]

        # An application commits after it has written. So ends that are read second cover all that the commits caused.
        request = ConsumerGroupTopicPartitions(application, partitions)
        committed = self.admin.list_consumer_group_offsets([request])[application].result().topic_partitions
        ends = self.admin.list_offsets(dict.fromkeys(partitions + output, LATEST))
        return Progress(
            committed={(each.topic, each.partition): max(each.offset, 0) for each in committed},
            ends={(each.topic, each.partition): end.result().offset for each, end in ends.items()},
        )

    def is_processed(self, progress: Progress) -> bool:
        """Returns whether the committed offsets cover every record. Markers and aborted records may follow them."""
        return not any(
            offset < progress.ends[topic, partition] and self.has_record(topic, partition, offset)
            for (topic, partition), offset in progress.committed.items()
        )

    def has_record(self, topic: str, partition: int, offset: int) -> bool:
        which = ["--partitions", partition, "--from", offset, "--until-end", "--read-committed", "--max-count", 1]
        return bool(self.tool("consume", topic, *which, "--format", "%o"))

    def results(self, application: str) -> list[str]:
        return self.consume(f"{application}-output", "%k,%s")
