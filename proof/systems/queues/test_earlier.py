"""A scheduler goes on with the entries that 0.2.0 has stored, which lack the time of their acceptance."""

import json
import struct

from confluent_kafka import Producer

from queues.case import INBOX, TARGET, Case
from queues.records import CANCEL, DAY_MS, DELAY, ID, Job, now_ms, read

NULL = b"\xff\xff\xff\xff"


def field(data: bytes | None) -> bytes:
    return NULL if data is None else struct.pack(">I", len(data)) + data


class Earlier(Case):
    def store_as_released(self, partition: int, due_ms_by_id: dict[str, int]) -> None:
        """Writes one partition's changelogs as 0.2.0 does for records with ids and no keys. The value is the id."""
        producer = Producer({"bootstrap.servers": self.broker, "enable.idempotence": True})

        def put(store: str, key: bytes, value: bytes) -> None:
            producer.produce(f"{INBOX}-{store}-changelog", value, key, partition)

        for sequence, (name, due_ms) in enumerate(due_ms_by_id.items()):
            fields = [None, None, name.encode(), b"klamm-deliver-at", b"%d" % due_ms, ID.encode(), name.encode()]
            entry_key = struct.pack(">QQ", due_ms, sequence)
            put("pending", entry_key, struct.pack(">Bqq", 1, due_ms, sequence) + b"".join(map(field, fields)))
            put("ids", NULL + name.encode(), entry_key)

        count = len(due_ms_by_id)
        first = {"time_ms": next(iter(due_ms_by_id.values())), "sequence": 0}
        totals = {"target": TARGET, "accepted": count, "pending": count, "next": first}
        put("totals", b"totals", json.dumps(totals).encode())
        self.assertEqual(producer.flush(60), 0)

    def test_released_entries_are_delivered_cancelled_and_replaced_from_any_partition(self) -> None:
        self.start()
        self.sh("klamm schedule create mails --partitions 2")
        tomorrow_ms = now_ms() + DAY_MS
        later = dict.fromkeys(["cancelled", "replaced", "kept"], tomorrow_ms)
        self.store_as_released(0, {"due": now_ms() - 1000} | later)
        self.scheduler()
        self.delivers("due")
        self.describes(state="ok", pending=3, lost=0)

        cancellation = Job(None, {CANCEL: "true", ID: "cancelled"}, partition=1)
        self.schedule(cancellation, Job("replacement", {DELAY: 0, ID: "replaced"}, partition=1))
        self.delivers("due", "replacement")
        self.describes(state="ok", pending=1, cancelled=1, replaced=1, lost=0)
        self.assertIn("kept", self.sh("klamm schedule list mails"))

        # The time of acceptance is the scheduler's own, and no consumer sees it.
        for record in read(self.broker, TARGET):
            self.assertNotIn("klamm-accepted-at", record.headers)
