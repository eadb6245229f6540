"""Runs one scenario on klamm-streams against a broker, until its output is right or the patience ends."""

import time
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic  # type: ignore[attr-defined, unused-ignore]

from differential.judge import Verdict
from differential.records import Record, Results, Row
from differential.scenario import Scenario
from harness.cluster import Broker
from harness.launcher import Process, properties, scratch
from harness.waiting import PATIENCE_SECONDS, until

# A pause in the input, long enough for watermarks to pass a repartition topic. No rule depends on its length.
PAUSE_SECONDS = 2
BROKER_SETTINGS = [
    "group.streams.initial.rebalance.delay.ms=0",
    "group.streams.min.heartbeat.interval.ms=500",
    "group.streams.heartbeat.interval.ms=500",
    # The records are years old or lie far in the future, so retention and the timestamp check are off.
    f"log.initial.task.delay.ms={2**31 - 1}",
    f"log.message.timestamp.after.max.ms={2**63 - 1}",
    "log.segment.delete.delay.ms=0",
    "auto.create.topics.enable=false",
]


class SharedBroker(Broker):
    def __init__(self) -> None:
        super().__init__()
        # It would otherwise log connection errors after the broker has stopped.
        self.admin = AdminClient({"bootstrap.servers": self.address, "log_level": 2})

    def prepare(self) -> list[str]:
        return [*super().prepare(), *(f"--set={setting}" for setting in BROKER_SETTINGS)]

    def create_topics(self, partitions: dict[str, int]) -> None:
        topics = [NewTopic(name, count) for name, count in partitions.items()]
        for created in self.admin.create_topics(topics).values():
            created.result()

    def delete_topics(self, prefix: str) -> None:
        topics = self.admin.list_topics(timeout=PATIENCE_SECONDS).topics
        for deleted in self.admin.delete_topics([topic for topic in topics if topic.startswith(prefix)]).values():
            deleted.result()


class Application:
    def __init__(self, broker: SharedBroker, program: Path, scenario: Scenario, mode: str) -> None:
        self.broker = broker
        self.scenario = scenario
        self.mode = mode
        self.name = f"{mode}-{scenario.seed}"
        self.results: Results = {}
        self.sent: Counter[tuple[str, int]] = Counter()

        inputs = {f"{self.name}-{topic}": scenario.partitions for topic in scenario.topics}
        broker.create_topics({**inputs, f"{self.name}-output": 1})
        self.send(scenario.backlog)
        self.process = self.start(program)
        # It never joins the group, and has its id only to read the application's offsets.
        settings = {"group.id": self.name, "enable.auto.commit": False, "auto.offset.reset": "error"}
        self.consumer = Consumer({"bootstrap.servers": broker.address, **settings})
        self.consumer.assign([TopicPartition(f"{self.name}-output", 0, 0)])

    def start(self, program: Path) -> Process:
        folder = scratch()
        (folder / "topology").write_text("\n".join(map(str, self.scenario.operators)))
        settings = {
            "application.id": self.name,
            "bootstrap.servers": self.broker.address,
            "state.dir": folder / "state",
            "commit.interval.ms": 200,
            # An aborted transaction resets the operators' stream time, so a slow machine must not cause one.
            "transaction.timeout.ms": PATIENCE_SECONDS * 1000,
            **self.scenario.settings,
            **({} if self.mode == "default" else {"klamm.window.closing": self.mode}),
        }
        command = [program, folder / "topology", properties(folder / "settings", settings)]
        return Process(folder / "log", command, has_input=True)

    def run(self, java: Results, patience_seconds: float) -> Verdict:
        """Raises AssertionError if the application fails, or if its results stay wrong."""
        until(self.has_committed, what="the backlog's commit")
        time.sleep(PAUSE_SECONDS)
        if self.scenario.restarts:
            self.shut_down()
            self.process = self.process.again()
        self.send(self.scenario.live)
        until(self.has_committed, what="the last commit")

        # The results of the closing records come last and are required too, so a right output is a complete one.
        verdict = Verdict(self.scenario, self.mode, self.results, java)

        def disagreements() -> list[str]:
            nonlocal verdict
            if self.read_results():
                verdict = Verdict(self.scenario, self.mode, self.results, java)
            return verdict.disagreements

        until(disagreements, lambda found: not found, patience_seconds, what="the right results")
        self.shut_down()
        return verdict

    def send(self, records: list[Record]) -> None:
        """A record that is not delivered is noticed by `has_committed`."""
        producer = Producer({"bootstrap.servers": self.broker.address, "max.in.flight": 1, "retries": 0})
        for record in records:
            topic, row = f"{self.name}-{record.topic}", record.row
            producer.produce(topic, row.ids[0], row.key, partition=record.partition, timestamp=row.time_ms)
            self.sent[topic, record.partition] += 1
        assert not producer.flush(PATIENCE_SECONDS), "the broker did not accept the input"

    def has_committed(self) -> bool:
        self.assert_running()
        committed = self.consumer.committed([TopicPartition(*place) for place in self.sent], PATIENCE_SECONDS)
        return all(each.offset == self.sent[each.topic, each.partition] for each in committed)

    def read_results(self) -> bool:
        """Returns whether there were new ones."""
        self.assert_running()
        messages = self.consumer.consume(10_000, 0)
        for message in messages:
            assert not message.error(), message.error()
            key, value = ((part or b"").decode() for part in (message.key(), message.value()))
            operator, row = Row.parse(key, value, message.timestamp()[1])
            self.results.setdefault(operator, []).append(row)
        return bool(messages)

    def assert_running(self) -> None:
        assert self.process.poll() is None, f"the application exited with {self.process.returncode}"

    def shut_down(self) -> None:
        self.process.communicate(timeout=PATIENCE_SECONDS)
        assert self.process.returncode == 0, f"the shutdown failed with {self.process.returncode}"

    def remove(self) -> None:
        self.process.end()
        self.consumer.close()
        self.broker.delete_topics(f"{self.name}-")
