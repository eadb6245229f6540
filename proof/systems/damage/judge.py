"""Writes the records of a trial with librdkafka, and later judges what each leader makes of them."""

import logging
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from confluent_kafka import KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from damage.cells import Outcome
from damage.cluster import Cluster
from damage.reader import STALL_SECONDS, Values, read
from harness.launcher import START_SECONDS_MAX
from harness.waiting import PATIENCE_SECONDS, until

VALUE_BYTES = 1000
TOPICS_IN_REQUEST = 10
# On a busy machine, one step of a wait can take all of its time.
IDLE_STEPS_MIN = 10
DAY_MS = 86_400_000
# The records of each segment are a day later than those of the one before, which makes every replica roll there.
TOPIC_SETTINGS = {
    "segment.ms": DAY_MS // 2,
    "message.timestamp.after.max.ms": 100 * DAY_MS,
    "retention.ms": -1,
    "index.interval.bytes": 500,
    "segment.index.bytes": 4096,
}
# Nodes are down on purpose, and librdkafka would report each refused connection.
QUIET = logging.getLogger("librdkafka")
QUIET.disabled = True


@dataclass
class Topic:
    replicas: list[int]
    # The acknowledged and committed values, by offset.
    values: dict[int, bytes] = field(default_factory=dict)
    # The offsets of some timestamps.
    times: dict[int, int] = field(default_factory=dict)
    # The offsets that a consumer has not got.
    missed: set[int] = field(default_factory=set)
    # The offsets that a search by time has passed over, although they have that time or a later one.
    passed_over: set[int] = field(default_factory=set)
    outcome: Outcome = Outcome.WHOLE
    reason: str = ""
    # Further waits for it would only cost time.
    is_given_up: bool = False

    def give_up(self, outcome: Outcome, reason: str) -> None:
        self.note(outcome, reason)
        self.is_given_up = True

    def note_search(self, timestamp: int, found: int) -> None:
        """A later offset, or -1 for none, is right only if the records before it are lost. The trial judges that."""
        expected = self.times[timestamp]
        if found != -1 and found < expected:
            self.note(Outcome.WRONG_DATA, f"a search finds offset {found}, not {expected}")

        # Visits have earlier timestamps than all other records.
        later = (at for at, value in self.values.items() if at >= expected and value.startswith(b"kept"))
        self.passed_over |= {at for at in later if found == -1 or at < found}

    def note(self, outcome: Outcome, reason: str) -> None:
        if outcome > self.outcome:
            self.outcome = outcome
            self.reason = reason


class Judge:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.topics: dict[str, Topic] = {}
        self.settings: dict[str, Any] = {
            "bootstrap.servers": cluster.bootstrap,
            "logger": QUIET,
            "reconnect.backoff.max.ms": 500,
        }
        self.first_ms = int(time.time() * 1000) + DAY_MS
        self.visits = 0

    def start(self) -> None:
        """Starts the nodes that are down. Waits until each broker answers and knows all brokers, or a node has ended."""
        self.cluster.start()
        for broker in self.cluster.addresses.values():
            admin = AdminClient(self.settings | {"bootstrap.servers": broker})

            def is_ready(admin: AdminClient = admin) -> bool:
                if self.cluster.ended():
                    return True
                with suppress(KafkaException):
                    return len(admin.list_topics(timeout=2).brokers) == len(self.cluster.brokers)
                return False

            until(is_ready, seconds=START_SECONDS_MAX, what=f"the broker {broker}")

    def create(self, replicas: Mapping[str, list[int]]) -> None:
        admin = AdminClient(self.settings)
        settings = {name: str(value) for name, value in TOPIC_SETTINGS.items()}
        new = [NewTopic(name, 1, replica_assignment=[order], config=settings) for name, order in replicas.items()]
        # A request is answered only after each of its replicas has a folder.
        for start in range(0, len(new), TOPICS_IN_REQUEST):
            some = new[start : start + TOPICS_IN_REQUEST]
            for created in admin.create_topics(some, request_timeout=PATIENCE_SECONDS).values():
                created.result()
        self.topics |= {name: Topic(order) for name, order in replicas.items()}

    def write_segment(self, number: int, in_the_middle: Callable[[], None]) -> None:
        """Writes two committed transactions and an aborted one to each topic, each record in a batch of its own."""
        own = {"transactional.id": "judge", "batch.num.messages": 1, "transaction.timeout.ms": 600_000}
        producer = Producer(self.settings | own)
        producer.init_transactions(PATIENCE_SECONDS)
        errors = []

        def acknowledged(topic: Topic, error: Any, record: Any) -> None:
            if error:
                errors.append(error)
            elif record.value().startswith(b"kept"):
                topic.values[record.offset()] = record.value()
                if record.timestamp()[1] % 10 == 5:
                    topic.times[record.timestamp()[1]] = record.offset()

        def transact(word: str, indexes: Iterable[int], end: Callable[[float], None]) -> None:
            producer.begin_transaction()
            for index in indexes:
                value = f"{word} {number} {index} ".ljust(VALUE_BYTES, ".")
                timestamp = (self.first_ms + number * DAY_MS) // 10 * 10 + index
                for name, topic in self.topics.items():
                    producer.produce(name, value, timestamp=timestamp, on_delivery=partial(acknowledged, topic))
            assert producer.flush(300) == 0 and not errors, errors
            end(PATIENCE_SECONDS)

        transact("kept", range(3), producer.commit_transaction)
        in_the_middle()
        transact("aborted", [3], producer.abort_transaction)
        transact("kept", range(4, 7), producer.commit_transaction)

    def living(self) -> dict[str, Topic]:
        """Returns the topics that are still worth waiting for."""
        return {name: topic for name, topic in self.topics.items() if not topic.is_given_up}

    def wait(self, names: Iterable[str], step: Callable[[set[str]], Iterable[str]]) -> set[str]:
        """Repeats a step that returns the topics that are done. Returns those that were never done."""
        left = set(names)
        deadline = time.monotonic() + STALL_SECONDS
        idle_steps = 0
        while left and (time.monotonic() < deadline or idle_steps < IDLE_STEPS_MIN) and not self.cluster.ended():
            idle_steps += 1
            if done := left.intersection(step(left)):
                left -= done
                idle_steps = 0
                deadline = time.monotonic() + STALL_SECONDS
        # An ended node explains the rest, and the trial judges that.
        return set() if self.cluster.ended() else left

    def let_lead(self, turn: int) -> None:
        """Waits until all replicas are in sync, and the one with this index leads."""
        topics = self.living()
        orders = {name: topic.replicas[turn:] + topic.replicas[:turn] for name, topic in topics.items()}
        admin = AdminClient(self.settings)
        seen = {}

        def step(left: set[str]) -> Iterable[str]:
            with suppress(KafkaException):
                known = admin.list_topics(timeout=5).topics
                partitions = {
                    name: known[name].partitions[0] for name in left if name in known and known[name].partitions
                }
                seen.update({name: f"leader {state.leader}, ISR {state.isrs}" for name, state in partitions.items()})
                led = {name for name, state in partitions.items() if state.leader == orders[name][0]}
                if done := {name for name in led if len(partitions[name].isrs) == len(orders[name])}:
                    return done

                if misordered := {
                    name: orders[name] for name, state in partitions.items() if state.replicas != orders[name]
                }:
                    self.cluster.reorder(misordered)
                if unled := partitions.keys() - led:
                    self.cluster.klamm("partition", "elect-leader", *unled)
            time.sleep(0.2)
            return []

        for name in self.wait(topics, step):
            if name in seen:
                topics[name].give_up(
                    Outcome.NOT_REPAIRED, f"broker {orders[name][0]} should lead, and there is {seen[name]}"
                )
            else:
                topics[name].give_up(Outcome.SILENT_LOSS, "the topic is gone")

    def visit(self) -> None:
        """Writes a record to each topic, reads up to it, and searches by time."""
        behind = self.read_to_new_record(self.living())

        # A record that went into a removed file is lost with it, so a consumer waits for it in vain. The loss has to be
        # named like any other, and the next record has to arrive.
        if behind:
            behind = self.read_to_new_record({name: self.topics[name] for name in behind})
        for name, offset in behind.items():
            self.topics[name].give_up(Outcome.STUCK, f"a consumer stays behind offset {offset}")

        self.search({name for name, topic in self.living().items() if not topic.missed})

    def read_to_new_record(self, topics: Mapping[str, Topic]) -> dict[str, int]:
        """Returns the topics in which a consumer has not reached the record, each with the last offset that it got."""
        self.visits += 1
        last = f"visit {self.visits}".encode()
        ends = self.append(topics, last)

        behind = {}
        for name, values in read(self.cluster.bootstrap, sorted(ends), last).items():
            if values is None:
                topics[name].give_up(Outcome.WRONG_DATA, "a batch makes librdkafka abort")
                continue

            self.compare(name, values, ends[name], last)
            if last not in values.values() and not self.cluster.ended():
                topics[name].missed.add(ends[name])
                behind[name] = max(values, default=-1)
        return behind

    def append(self, topics: Mapping[str, Topic], value: bytes) -> dict[str, int]:
        """Returns the offsets of the topics that have taken the record."""
        producer = Producer(self.settings | {"acks": "all", "topic.metadata.refresh.interval.ms": 1000})
        unsent = set(topics)
        offsets = {}
        errors = {}

        def acknowledged(error: Any, record: Any) -> None:
            if error:
                errors[record.topic()] = error
                unsent.add(record.topic())
            else:
                offsets[record.topic()] = record.offset()

        def step(_: set[str]) -> Iterable[str]:
            while unsent:
                name = unsent.pop()
                try:
                    producer.produce(name, value, on_delivery=acknowledged)
                except KafkaException as error:
                    errors[name] = error
            producer.poll(0.1)
            return offsets

        for name in self.wait(topics, step):
            topics[name].give_up(Outcome.STUCK, f"it takes no write: {errors.get(name, 'no answer')}")
        producer.purge()
        return offsets

    def compare(self, name: str, values: Values, end: int, last: bytes) -> None:
        """Judges what a consumer got from a topic, whose last record has the offset `end` and the value `last`."""
        topic = self.topics[name]

        # A repeated write may have put the same visit in twice.
        records = {at: value for at, value in values.items() if not value.startswith(b"visit")}
        wrong = [at for at, value in records.items() if value != topic.values.get(at)]
        if wrong:
            topic.note(Outcome.WRONG_DATA, f"offset {wrong[0]} has {values[wrong[0]][:16]!r}")

        if last in values.values():
            topic.missed |= {at for at, value in topic.values.items() if at not in wrong and values.get(at) != value}
            topic.values[end] = last

    def search(self, names: set[str]) -> None:
        for timestamp in sorted({timestamp for name in names for timestamp in self.topics[name].times}):

            def step(left: set[str], timestamp: int = timestamp) -> Iterable[str]:
                # A leader that meets damage hands over, and librdkafka's admin client would go on asking the old one.
                admin = AdminClient(self.settings)
                asked = {TopicPartition(name, 0): OffsetSpec.for_timestamp(timestamp) for name in left}
                done = []
                for partition, answer in admin.list_offsets(asked, request_timeout=10).items():
                    with suppress(KafkaException):
                        self.topics[partition.topic].note_search(timestamp, answer.result().offset)
                        done.append(partition.topic)
                time.sleep(0 if done else 0.2)
                return done

            for name in self.wait([name for name in names if timestamp in self.topics[name].times], step):
                self.topics[name].give_up(Outcome.STUCK, "a search by time gets no answer")
                names = names - {name}
