"""Gives Klamm and Apache Kafka the same faults under the same clients, and compares what happens.

Each fault hits the leader alone, the leader while another node is killed, and all nodes. Klamm must not lose more
records, keep fewer copies in sync, or make clients wait longer. It prints the table of the manual's page on sick
nodes. Needs root, Go and Java.

usage: python3 -m sick.beside_kafka KAFKA_JARS [KIND[:alone|second|all]]..
"""

import shutil
import sys
import tempfile
import threading
import time
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from harness.namespaces import enter_namespaces
from harness.nodes import KAFKA_VERSION, java_with
from harness.waiting import until
from sick.machines import BOOTSTRAP, IDS, Cluster
from sick.sick_nodes import CALM_SECONDS, KINDS, Client, build_clients, place, start_clients

VARIANTS = {"alone": "the leader", "second": "the leader, and another node is killed", "all": "all nodes"}
# Longer than a session and than replica.lag.time.max.ms, so that Kafka's own remedies act.
FAULT_SECONDS = 20
# Kafka fences a broker 7 to 10 s after a fault. A kill before that takes its quorum, so that it replaces no leader, and
# a kill within that time would leave the outcome to chance.
SECOND_FAULT_AFTER_SECONDS = 11
# All disks stand still only briefly, as in the fail-over of an array.
PAUSE_SECONDS = 3
# A new leader costs franz-go a second. Kafka moves nothing for some faults, so its clients never pay that.
HAND_OVER_SECONDS = 2.0
# A partition takes writes if it has acknowledged one this recently.
RECENT_SECONDS = 3
TOPIC_ACKS = {"safe": "all", "hasty": "1"}


@dataclass
class Result:
    # Until the end of the fault, or of FAULT_SECONDS if that is later.
    wait_seconds: float
    slowest_client: str
    # The ISR's size at that time. It is None if the partition takes no writes, since its ISR is then outdated.
    copies: int | None
    # By topic.
    lost: dict[str, int]

    def __str__(self) -> str:
        return f"{self.wait_seconds:.1f} s | {self.copies or 'none'} | {self.lost['safe']}, {self.lost['hasty']}"


class Witness:
    """Writes 200 numbers a second to a topic, and later looks for those that were acknowledged."""

    def __init__(self, topic: str) -> None:
        self.topic, self.acknowledged_at = topic, 0.0
        self.acknowledged: set[int] = set()
        self.is_over = threading.Event()
        self.start_offset = self.end_offset()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def consumer(self) -> Consumer:
        return Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "witness", "enable.partition.eof": True})

    def end_offset(self) -> int:
        consumer = self.consumer()
        try:
            return int(consumer.get_watermark_offsets(TopicPartition(self.topic, 0), timeout=60)[1])
        finally:
            consumer.close()

    def delivered(self, number: int, error: KafkaError | None, _: Message) -> None:
        if error is None:
            self.acknowledged.add(number)
            self.acknowledged_at = time.time()

    def write(self) -> None:
        producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": TOPIC_ACKS[self.topic], "log_level": 0})
        number = 0
        while not self.is_over.wait(0.005):
            number += 1
            producer.produce(self.topic, b"%d" % number, partition=0, on_delivery=partial(self.delivered, number))
            producer.poll(0)
        assert producer.flush(120) == 0, f"{self.topic} takes no records after the fault"

    def count_lost(self) -> int:
        self.is_over.set()
        self.thread.join()
        assert self.acknowledged, f"nothing was written to {self.topic}"
        consumer, missing = self.consumer(), set(self.acknowledged)
        consumer.assign([TopicPartition(self.topic, 0, self.start_offset)])
        # The last records of acks=1 are readable only once they are committed.
        deadline = time.time() + 10
        while missing and time.time() < deadline:
            missing -= {int(it.value() or 0) for it in consumer.consume(1000, 0.5) if it.error() is None}
        consumer.close()
        return len(missing)


def try_fault(cluster: Cluster, clients: list[Client], work: Path, kind: str, variant: str) -> Result:
    leader = place(cluster, work, "leader", ["t", *TOPIC_ACKS])
    other, last = (cluster.nodes[(leader.id + step) % len(IDS) + 1] for step in (0, 1))
    witnesses = {topic: Witness(topic) for topic in TOPIC_ACKS}
    time.sleep(CALM_SECONDS)
    begin = time.time()
    with ExitStack() as faults:
        for node in cluster.nodes.values() if variant == "all" else [leader]:
            faults.enter_context(KINDS[kind][0](node))
        if (kind, variant) == ("frozen", "all"):
            time.sleep(PAUSE_SECONDS)
            faults.close()
        if variant == "second":
            time.sleep(SECOND_FAULT_AFTER_SECONDS)
            other.process.end()
        time.sleep(begin + FAULT_SECONDS - time.time())
        wait_seconds, slowest_client = max((client.longest_wait(begin), client.name) for client in clients)
        takes_writes = time.time() - witnesses["safe"].acknowledged_at < RECENT_SECONDS
        copies = len(cluster.partitions("safe", at=last.id)[0]["isr"]) if takes_writes else None

    def is_healthy() -> str:
        # Kafka's brokers end on a full disk, some of them late.
        for node in cluster.nodes.values():
            node.revive()
        return cluster.klamm("cluster", "health", "--brokers", len(IDS))

    until(is_healthy, seconds=300, what="a healthy cluster")
    for client in clients:
        until(partial(has_record_since, client, time.time()), seconds=180, what=f"{client.name} to go on")
    lost = {topic: witness.count_lost() for topic, witness in witnesses.items()}
    return Result(wait_seconds, slowest_client, copies, lost)


def has_record_since(client: Client, moment: float) -> bool:
    return client.times[-1] > moment


def try_all(
    work: Path, commands: dict[str, list[object]], trials: list[tuple[str, str]], kafka: list[str] | None
) -> list[Result]:
    work.mkdir()
    enter_namespaces()
    with ExitStack() as stack:
        cluster, results = Cluster(stack, work, kafka), []
        for topic in TOPIC_ACKS:
            cluster.klamm("topic", "create", topic, "--partitions", 1)
        clients = start_clients(stack, cluster, work, commands)
        for kind, variant in trials:
            results.append(try_fault(cluster, clients, work, kind, variant))
            progress = f"{work.name} {kind}:{variant} {results[-1]}; {results[-1].slowest_client} waited longest"
            print(progress, file=sys.stderr, flush=True)
        return results


def judge(klamm: Result, kafka: Result) -> list[str]:
    checks = {
        "loses records with acks=all": klamm.lost["safe"] > 0,
        "loses more records with acks=1": klamm.lost["hasty"] > kafka.lost["hasty"],
        "keeps fewer copies": (klamm.copies or 0) < (kafka.copies or 0),
        "makes clients wait longer": klamm.wait_seconds > kafka.wait_seconds + HAND_OVER_SECONDS,
    }
    return [fault for fault, is_so in checks.items() if is_so]


def main() -> int:
    jars, *wanted = sys.argv[1:]
    trials = [
        (kind, variant)
        for kind in KINDS
        for variant in VARIANTS
        if not wanted or kind in wanted or f"{kind}:{variant}" in wanted
    ]
    assert trials, f"the kinds are {', '.join(KINDS)}"
    work = Path(tempfile.mkdtemp(prefix="klamm-beside-kafka-"))
    try:
        # Both may have to fetch something, so the network is left only afterwards.
        commands, kafka = build_clients(work, jars), java_with(KAFKA_VERSION)
        results = [try_all(work / name, commands, trials, java) for name, java in (("klamm", None), ("kafka", kafka))]
    finally:
        for image in work.glob("*/*.img"):
            image.unlink()
    print("| Fault | Of | Klamm: wait | copies | lost | Kafka: wait | copies | lost |\n" + "|---" * 8 + "|")
    faults = []
    for (kind, variant), ours, theirs in zip(trials, *results, strict=True):
        print(f"| {kind} | {VARIANTS[variant]} | {ours} | {theirs} |")
        faults += [f"{kind}:{variant}: Klamm {fault}" for fault in judge(ours, theirs)]
    if faults:
        print(*faults, f"the logs are in {work}", sep="\n", file=sys.stderr)
        return 1
    shutil.rmtree(work)
    return 0


if __name__ == "__main__":
    sys.exit(main())
