"""Prints the broker's CPU time for the same records without validation, with ids, and with their content.

usage: KLAMM=BINARY validation_cost.py [RECORDS [ROUNDS]]

The topics take turns in a new order each round, since the kernel's cost depends on what was written before. Each figure is
the median of its rounds. A second topic without validation shows the noise. It fails if ids cost more than 10 %.
"""

import json
import random
import statistics
import sys
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import SerializationContext

from company.stage import Stage, klamm
from harness.launcher import address

FIELDS = [{"name": "id", "type": "long"}, {"name": "name", "type": "string"}, {"name": "note", "type": "string"}]
IDS = "--config=confluent.value.schema.validation=true"
TOPICS = {"none": [], "control": [], "ids": [IDS], "content": [IDS, "--config=klamm.schema.validation.content=true"]}
AIM = 0.10


def cpu_ns(pid: int) -> int:
    return sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def cost(pid: int, producer: Producer, topic: str, values: list[bytes], count: int) -> float:
    """Returns nanoseconds for each record."""
    errors: list[object] = []
    producer.produce(topic, values[0], on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert errors == [None], errors
    before = cpu_ns(pid)
    for number in range(count):
        producer.produce(topic, values[number % len(values)])
    producer.flush()
    return (cpu_ns(pid) - before) / count


def measure(stage: Stage, count: int, rounds: int) -> float:
    """Returns the largest share that ids add."""
    broker, registry = address(), address()
    inside = f"--set=klamm.registry.listener={registry}"
    node = stage.start("node", "start", "-l", broker, "-d", str(stage.folder / "data"), inside, ready=(" serves ",))
    schema = json.dumps({"type": "record", "name": "Order", "fields": FIELDS})
    serializer, words = AvroSerializer(SchemaRegistryClient({"url": f"http://{registry}"}), schema), random.Random(1)
    orders = [
        {"id": number, "name": words.randbytes(15).hex(), "note": "leave it at the door " * 3} for number in range(5000)
    ]
    for topic, settings in TOPICS.items():
        klamm("topic", "create", topic, "-b", broker, *settings)
        values = [serializer(order, SerializationContext(topic, "value")) for order in orders]
    worst = 0.0
    for codec in ["none", "lz4"]:
        # Full batches of Java's default size, so that their number does not depend on the machine's load.
        batches = {"batch.size": 16384, "linger.ms": 50, "queue.buffering.max.messages": 0, "compression.type": codec}
        producer = Producer({"bootstrap.servers": broker, "enable.idempotence": True, **batches})
        runs: dict[str, list[float]] = {topic: [] for topic in TOPICS}
        for _ in range(rounds):
            for topic in words.sample(list(TOPICS), len(TOPICS)):
                runs[topic].append(cost(node.pid, producer, topic, values, count))
        none, control, ids, content = map(statistics.median, runs.values())
        print(
            f"{len(values[-1])} bytes, codec {codec}: {none:.0f} ns a record; control {control / none - 1:+.1%}; "
            f"ids {ids / none - 1:+.1%}; content {content / none:.1f} times"
        )
        worst = max(worst, ids / none - 1)
    for topic in TOPICS:
        partitions = json.dumps(json.loads(klamm("topic", "offsets", topic, "-b", broker, "--json")))
        assert str(2 * rounds * (count + 1)) in partitions, f"{topic} lacks records: {partitions}"
    return worst


def main() -> int:
    count, rounds = [*map(int, sys.argv[1:]), *[100_000, 61][len(sys.argv) - 1 :]]
    stage = Stage()
    try:
        return int(measure(stage, count, rounds) > AIM)
    finally:
        stage.close()


if __name__ == "__main__":
    sys.exit(main())
