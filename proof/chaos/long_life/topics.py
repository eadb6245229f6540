"""The topics of the run, and the record that belongs at each of their offsets.

One idempotent producer at a time writes each partition and never gives up. So record number n has
offset n, and any reader can check any record without a history.
"""

import hashlib

from confluent_kafka import Message

PARTITIONS = 3
KEYS = 1000
RETENTION_SECONDS = 300

SEGMENTS = {"segment.bytes": "1048576", "segment.ms": "120000"}
EXPIRES = {"retention.ms": str(RETENTION_SECONDS * 1000)}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "30000"}

NUMBERED = {
    "expiring": EXPIRES,
    "compacted": {"cleanup.policy": "compact"},
    "kept": {"retention.ms": "-1", "segment.ms": "30000"},
    "tiered": TIERED | {"retention.ms": "-1"},
    "tiered-expiring": TIERED | EXPIRES,
}

# Committed transactions write their number to each partition, aborted ones a word.
TRANSACTIONS = "transactions"

SETTINGS = NUMBERED | {TRANSACTIONS: NUMBERED["tiered"]}


def record(topic: str, partition: int, offset: int) -> tuple[bytes, bytes | None]:
    """Returns a key and a value of 1 KiB. Every seventh record is a tombstone.

    The topic that stays on all disks has values of 64 bytes: its many segments count, not their size.
    """
    value = hashlib.sha512(f"{topic} {partition} {offset}".encode()).digest()
    value *= 1 if topic == "kept" else 16
    return str(offset % KEYS).encode(), value if offset % 7 else None


def checked(message: Message) -> tuple[str, int, int]:
    """Returns the topic, partition and offset of a record that has the right content."""
    assert not message.error(), message.error()
    place = message.topic() or "", message.partition() or 0, message.offset() or 0
    assert (message.key(), message.value()) == record(*place), f"wrong record at {place}"
    return place
