"""A group that goes from the classic protocol to that of KIP-848 and back while it reads: BOOTSTRAP."""

import sys
from collections.abc import Callable

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from expectations import expect, reconnecting, wait

BOOTSTRAP = sys.argv[1]
GROUP, TOPIC, PARTITIONS, SECONDS = "migrating", "orders", 6, 60

admin = AdminClient(reconnecting(BOOTSTRAP))
producer = Producer(reconnecting(BOOTSTRAP, enable_idempotence=True))
members: list[Consumer] = []
produced: list[int] = []
consumed: list[int] = []


def join(subscription: str, **settings: object) -> None:
    usual = reconnecting(BOOTSTRAP, group_id=GROUP, auto_offset_reset="earliest", enable_auto_commit=False)
    members.append(Consumer(usual | reconnecting(BOOTSTRAP, fetch_wait_max_ms=50, **settings)))
    members[-1].subscribe([subscription])


def owned(member: Consumer) -> list[int]:
    return sorted(place.partition for place in member.assignment())


def poll_until(what: str, holds: Callable[[], bool]) -> None:
    def polled() -> bool:
        for member in members:
            for message in member.consume(100, 0.01):
                expect("an error", message.error(), None)
                consumed.append(int(message.value() or b""))
        partitions = [partition for member in members for partition in owned(member)]
        expect("one owner of each partition", sorted(partitions), sorted(set(partitions)))
        return holds()

    wait(what, polled)


def settle(group_type: str) -> None:
    """Waits for an even assignment. Then each partition gets a record, which must come once."""

    def is_stable() -> bool:
        if any(len(owned(member)) != PARTITIONS // len(members) for member in members):
            return False
        group = admin.describe_consumer_groups([GROUP])[GROUP].result(SECONDS)
        return (group.type.name, group.state.name) == (group_type, "STABLE")

    poll_until(f"a stable {group_type} group of {len(members)}", is_stable)
    for partition in range(PARTITIONS):
        produced.append(len(produced))
        producer.produce(TOPIC, str(produced[-1]), partition=partition)
    poll_until("the new records", lambda: len(consumed) >= len(produced))
    expect("records", sorted(consumed), produced)
    for member in members:
        member.commit(asynchronous=False)


admin.create_topics([NewTopic(TOPIC, PARTITIONS, 1)])[TOPIC].result(SECONDS)
join(TOPIC, heartbeat_interval_ms=200)
settle("CLASSIC")
join("^ord.*", group_protocol="consumer")
settle("CONSUMER")
join(TOPIC, group_protocol="consumer", group_remote_assignor="range")
settle("CONSUMER")
members.pop().close()
members.pop().close()
settle("CLASSIC")

join(TOPIC, group_protocol="consumer", group_instance_id="static")
settle("CONSUMER")
before = owned(members[-1])
members.pop().close()
join(TOPIC, group_protocol="consumer", group_instance_id="static")
settle("CONSUMER")
expect("the partitions of a static member that is back", owned(members[-1]), before)
while members:
    members.pop().close()
