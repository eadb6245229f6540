"""The final check: every record that should be there is, and expired ones are gone."""

import time

import topics
from clients import PLACES, Clients
from confluent_kafka import OFFSET_BEGINNING

# A record outlives its retention until its segment has rolled and the next check has run.
GRACE_SECONDS = 300


def audit(clients: Clients) -> int:
    """Returns the number of records that were read."""
    total = 0
    for topic, partition in PLACES:
        expired = clients.offset_at(time.time() - topics.RETENTION_SECONDS - GRACE_SECONDS)
        messages = clients.read(topic, partition, OFFSET_BEGINNING)
        offsets = [topics.checked(message)[2] for message in messages]
        total += len(offsets)
        name, end = f"{topic}-{partition}", len(clients.sent_at)
        assert offsets == sorted(set(offsets)), f"{name} repeats records"
        assert clients.tailed[topic, partition] >= expired, f"the group is stuck on {name}"
        if topic == "compacted":
            assert table(offsets) == table(list(range(end))), f"{name} has wrong last values"
            assert len(offsets) <= topics.KEYS + end - expired, f"{name} is not compacted"
            continue
        first = 0
        if "expiring" in topic:
            first = clients.offset_at(time.time() - topics.RETENTION_SECONDS)
            assert all(offset >= expired for offset in offsets), f"{name} keeps expired records"
        kept = [offset for offset in offsets if offset >= first]
        assert kept == list(range(first, end)), f"{name} lacks records between {first} and {end}"
    for partition in range(topics.PARTITIONS):
        values = [it.value() for it in clients.read(topics.TRANSACTIONS, partition, OFFSET_BEGINNING)]
        total += len(values)
        committed = [str(number).encode() for number in range(clients.committed)]
        assert values == committed, f"partition {partition} differs from the committed transactions"
    return total


def table(offsets: list[int]) -> set[int]:
    """Returns the offsets of the last values of the keys that are not deleted."""
    last = {offset % topics.KEYS: offset for offset in offsets}
    return {offset for offset in last.values() if topics.record("compacted", 0, offset)[1]}
