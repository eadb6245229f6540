"""Cuts the power of a single node with default settings under load, and checks that it keeps what it acknowledged.

Needs root. With `--set klamm.durable.writes.enable=false` the check must fail.
"""

import argparse
import random
import sys
import time
from collections import Counter
from dataclasses import dataclass, field

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

from harness.launcher import KLAMM, Process, address, clean_environment, run, scratch
from harness.namespaces import enter_namespaces
from harness.waiting import PATIENCE_SECONDS, until
from outages import single_node_load as load
from outages.host import Host

KINDS = ("record", "commit", "transaction", "abort")


@dataclass
class Acknowledged:
    """The results that the load's clients have received, over all power cuts."""

    counts: Counter[str] = field(default_factory=Counter)
    records: dict[tuple[int, int], str] = field(default_factory=dict)
    offsets: dict[str, int] = field(default_factory=dict)
    committed: set[str] = field(default_factory=set)
    aborted: set[str] = field(default_factory=set)

    def add(self, output: str) -> None:
        # The kill may have cut the last line short.
        for line in output.split("\n")[:-1]:
            match line.split():
                case ["record", partition, offset, name]:
                    self.records[int(partition), int(offset)] = name
                case ["commit", offset]:
                    self.offsets[load.GROUP] = int(offset)
                case ["transaction", name, offset]:
                    self.committed.add(name)
                    self.offsets[load.TRANSACTIONAL_GROUP] = int(offset)
                case ["abort", name]:
                    self.aborted.add(name)
                case _:
                    continue
            self.counts[line.split()[0]] += 1


def read_topic(broker: str, topic: str) -> dict[tuple[int, int], str]:
    """Returns the name of each committed record by its partition and offset."""
    consumer = Consumer({**load.client_settings(broker), "group.id": "checker", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(load.PARTITIONS)])
    records = {}
    ended: set[int | None] = set()
    while len(ended) < load.PARTITIONS:
        message = consumer.poll(PATIENCE_SECONDS)
        assert message is not None, f"{topic} cannot be read"
        if (error := message.error()) is None:
            records[message.partition() or 0, message.offset() or 0] = (message.key() or b"").decode()
        elif error.code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    consumer.close()
    return records


def committed_offset(broker: str, group: str) -> int:
    consumer = Consumer({**load.client_settings(broker), "group.id": group})
    (position,) = consumer.committed([TopicPartition(load.RECORDS, 0)], PATIENCE_SECONDS)
    consumer.close()
    return int(position.offset)


def violations(broker: str, acknowledged: Acknowledged) -> list[str]:
    # This ends the transaction that the power cut has left open. Its markers are written when the call returns.
    Producer({**load.client_settings(broker), "transactional.id": load.TRANSACTIONAL_ID}).init_transactions(
        PATIENCE_SECONDS
    )

    records = read_topic(broker, load.RECORDS)
    parts = Counter(read_topic(broker, load.TRANSACTIONS).values())
    found = {
        "lost records": [name for position, name in acknowledged.records.items() if records.get(position) != name],
        "repeated records": [name for name, count in Counter(records.values()).items() if count > 1],
        "lost transactions": [name for name in acknowledged.committed if name not in parts],
        "partial transactions": [name for name, count in parts.items() if count != load.PARTITIONS],
        "visible aborted transactions": [name for name in acknowledged.aborted if name in parts],
        "groups that lost commits": [
            group for group, offset in acknowledged.offsets.items() if committed_offset(broker, group) < offset
        ],
    }
    return [f"{len(names)} {what}, such as {names[0]}" for what, names in found.items() if names]


def survives(cuts: int, seed: int, settings: list[str]) -> bool:
    # The image is in memory, so that other work on the machine does not slow down its flushes.
    folder = scratch("/dev/shm")
    host = Host(folder / "disk")
    broker = address()
    start = [KLAMM, "start", f"--data={host.log_dirs[0]}", f"--listen={broker}"]
    start += [f"--set={setting}" for setting in settings]
    timing = random.Random(seed)
    acknowledged = Acknowledged()

    for cut in range(cuts + 1):
        node = Process(folder / "node.log", [*host.wrapper(), *start], environment=clean_environment())
        node.wait_for("is ready")
        if cut == 0:
            # Small segments roll between the power cuts.
            options = [f"--partitions={load.PARTITIONS}", "--config=segment.bytes=1048576", "-b", broker]
            run(KLAMM, "topic", "create", load.RECORDS, load.TRANSACTIONS, *options)
        elif found := violations(broker, acknowledged):
            print(f"FAILED after power cut {cut}: {'; '.join(found)}\n{node.log()[-3000:]}")
            break
        if cut == cuts:
            health = until(lambda: run(KLAMM, "cluster", "health", "-b", broker), what="a healthy cluster")
            print(f"passed {cuts} power cuts with {dict(acknowledged.counts)} acknowledged; the cluster is {health}")
            break

        clients = Process(folder / "load.log", [sys.executable, "-m", load.__name__, broker, cut])
        for kind in KINDS:
            clients.wait_for(f"(?m)^{kind} ")
        time.sleep(timing.uniform(0, 1.5))
        node.end()
        clients.end()
        host.cut_power()
        acknowledged.add(clients.log())

    node.end()
    host.unmount()
    return cut == cuts and not found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cuts", type=int, default=50, help="the number of power cuts, at least 1")
    parser.add_argument("--seed", type=int, default=1, help="chooses the time of each cut")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of the node")
    options = parser.parse_args()
    enter_namespaces()
    sys.exit(0 if survives(max(options.cuts, 1), options.seed, options.set) else 1)


if __name__ == "__main__":
    main()
