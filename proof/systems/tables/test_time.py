"""Tables after time has passed: tombstones and records expire, a clock jumps, a connector gets other settings."""

import json
import os
import time
import unittest
from pathlib import Path

from harness.launcher import http
from harness.waiting import becomes, until
from tables.lake import Dev, by_pyiceberg
from tables.test_records import Forgetful, change

DAY_MS = 86_400_000
EAGER = ["cleanup.policy=compact", "delete.retention.ms=1", "segment.ms=100", "min.cleanable.dirty.ratio=0"]


class Cleaning(Dev):
    def prepare(self) -> list[str]:
        return [*super().prepare(), "--set=log.cleaner.backoff.ms=200"]


class Time(unittest.TestCase):
    def setUp(self) -> None:
        self.node: Dev = Cleaning()
        self.addCleanup(self.node.kill)

    def has(self, ids: list[int]) -> None:
        becomes(lambda: sorted(row["id"] for row in by_pyiceberg(self.node.url, "t")), ids)

    def warns(self, words: str) -> None:
        until(lambda: str(self.node.status("t")["warnings"]), lambda warnings: words in warnings)

    def is_well(self) -> None:
        until(lambda: self.node.status("t"), lambda it: (it["state"], it["lag"], it["warnings"]) == ("RUNNING", 0, []))

    def restart(self) -> None:
        self.node.kill()
        self.node.start()

    def create_upserts(self, *settings: str) -> None:
        self.node.tool("topic", "create", "t", *(f"--config={setting}" for setting in settings))
        self.node.send("t", change(1, "a"), change(2, "a"))
        self.node.create_table("t", "--mode=upsert")
        self.has([1, 2])

    def expire_tombstone(self, key: int) -> None:
        def keys() -> set[int]:
            self.node.send("t", change(2, "b"))
            return {json.loads(line)["id"] for line in self.node.consume("t", "%k")}

        self.node.send("t", change(key, None))
        until(keys, lambda left: key not in left)

    def test_a_tombstone_that_expires_unread_leaves_a_warning_until_a_rebuild(self) -> None:
        self.create_upserts(*EAGER)
        self.node.stop_table("t")
        self.expire_tombstone(1)
        self.node.send("t", change(3, "a"))
        self.node.resume_table("t")
        self.has([1, 2, 3])
        self.node.stop_table("t")
        self.node.resume_table("t")
        self.warns("may keep deleted rows")
        self.node.tool("topic", "alter", "t", f"--config=delete.retention.ms={DAY_MS}")
        self.node.rebuild_table("t")
        self.has([2, 3])
        self.is_well()

    def test_a_tombstone_that_expires_in_a_pause_leaves_a_warning(self) -> None:
        self.create_upserts(*EAGER)
        self.node.at_worker("connect", "pause", "table-t")
        until(lambda: "RUNNING" not in http("GET", f"{self.node.connect}/connectors/table-t/status")[1])
        # The consumer's last fetch may still bring this record.
        self.node.send("t", change(2, "c"))
        self.expire_tombstone(1)
        self.node.resume_table("t")
        self.warns("may keep deleted rows")

    def test_a_cut_that_retention_may_hide_leaves_a_warning(self) -> None:
        self.node.kill()
        self.node = Forgetful()
        self.addCleanup(self.node.kill)
        self.node.tool("topic", "create", "t")
        self.node.send("t", {"id": 0})
        segment = next(self.node.folder.rglob("t-0/*.log"))
        size = segment.stat().st_size
        self.node.send("t", {"id": 1})
        self.node.create_table("t")
        self.has([0, 1])
        self.node.stop_table("t")
        self.node.kill()
        os.truncate(segment, size)
        self.node.start()
        self.node.send("t", {"id": 2}, {"id": 3})
        self.node.tool("topic", "delete-records", "t", "--before=2", "--execute", "--yes")
        until(lambda: self.node.resume_table("t") or True)
        self.has([0, 1, 3])
        self.warns("If its log was truncated")

    def test_retention_alone_leaves_no_warning(self) -> None:
        self.create_upserts()
        self.node.stop_table("t")
        self.node.tool("topic", "delete-records", "t", "--before=2", "--execute", "--yes")
        self.node.send("t", change(3, "a"))
        self.node.resume_table("t")
        self.has([1, 2, 3])
        self.is_well()

    def test_a_table_that_begins_after_retention_warns_until_that_is_accepted(self) -> None:
        self.node.tool("topic", "create", "t")
        self.node.send("t", change(1, "a"), change(2, "a"))
        self.node.tool("topic", "delete-records", "t", "--before=1", "--execute", "--yes")
        self.node.create_table("t", "--mode=upsert")
        self.has([2])
        self.node.stop_table("t")
        self.node.resume_table("t")
        self.warns("may lack rows: it began at offset 1 of t-0")
        self.node.at_worker("connect", "edit", "table-t", "-slost.start.accept.list=t")
        self.is_well()

    def test_a_rebuild_takes_the_types_that_the_schema_has_grown_to(self) -> None:
        def row(key: int, **values: object) -> dict[str, object]:
            kinds = {name: "string" if isinstance(value, str) else "int32" for name, value in values.items()}
            fields = [{"field": name, "type": kind} for name, kind in {"id": "int32", **kinds}.items()]
            return {"schema": {"type": "struct", "fields": fields}, "payload": {"id": key, **values}}

        self.node.tool("topic", "create", "t")
        self.node.send("t", row(1, a=1, b=1))
        self.node.create_table("t")
        self.has([1])
        self.node.send("t", row(2, a="x", b=2), row(3, a="y", b="z"))
        self.assertIn("the table's schema needs `a` string", self.node.failure("t"))

        # The first rebuild meets the second change.
        with self.assertRaisesRegex(OSError, "needs `b` string"):
            self.node.rebuild_table("t")
        self.node.rebuild_table("t")
        rows = sorted((row["a"], row["b"]) for row in by_pyiceberg(self.node.url, "t"))
        self.assertEqual(rows, [("1", "1"), ("x", "2"), ("y", "z")])

    def test_appends_to_a_table_of_upserts_leave_a_warning(self) -> None:
        self.create_upserts()
        self.node.at_worker("connect", "edit", "table-t", "-smode=append")
        self.warns("mode=append neither replaces nor deletes")

    def test_a_table_goes_on_after_a_clock_was_ahead(self) -> None:
        def plant_orphan(time_ms: int) -> Path:
            file = next(self.node.folder.rglob("data/*.parquet"))
            number, _, rest = file.name.split("-", 2)
            orphan = file.with_name(f"{number[::-1]}-{time_ms}-{rest}")
            orphan.touch()
            return orphan

        self.create_upserts()
        self.node.at_worker("connect", "edit", "table-t", "-supkeep.interval.ms=200")
        orphan, command = plant_orphan(time.time_ns() // 10**6), self.node.command
        self.node.command = ["env", "DONT_FAKE_MONOTONIC=1", "faketime", "-m", "-f", "+1d", *command]
        self.restart()
        until(lambda: not orphan.exists())
        self.node.command = command
        self.restart()
        self.node.send("t", change(3, "a"))
        self.has([1, 2, 3])
        self.warns("is dated in the future")
        self.node.rebuild_table("t")
        self.is_well()
