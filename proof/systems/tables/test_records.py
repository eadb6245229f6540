"""Records that do not fit, that change their form, or that come in the wrong order."""

import datetime as dt
import io
import json
import time
import unittest

import fastavro

from harness.launcher import http
from harness.waiting import becomes, until
from tables.lake import Dev, by_duckdb, by_pyiceberg, table

MINUTE_MS = 60_000


def setUpModule():
    global dev
    dev = Dev()
    unittest.addModuleCleanup(dev.kill)


def topic(name, *records):
    dev.tool("topic", "create", name)
    dev.send(name, *records)


def change(number, value):
    return {"id": number}, value and {"id": number, "v": value}


class Records(unittest.TestCase):
    def has_rows(self, name, rows):
        """The rows are in the order of their ids."""
        becomes(lambda: sorted(by_pyiceberg(dev.url, name), key=lambda row: row["id"]), rows)
        self.assertEqual(sorted(by_duckdb(dev.url, name), key=lambda row: row["id"]), rows)

    def test_the_rescue_column_keeps_a_value_and_its_row(self):
        first = {"id": 1, "price": 10, "tags": [], "home": {"zip": 1, "city": "a"}}
        topic("drift", first)
        dev.create_table("drift")
        self.has_rows("drift", [first])
        drifted = '{"id": 2, "price": 10.50, "tags": [{"a": "\\""}], "home": {"zip": "x", "city": "b"}, "new": true}'
        dev.send("drift", drifted, {"id": 3, "price": 11, "odd": 1})
        self.assertIn("rescue.column", dev.failure("drift"))
        dev.at_worker("connect", "edit", "table-drift", "-s", "rescue.column=odd")
        empty = dict.fromkeys(["price", "tags", "home", "new", "odd"])
        odd = '{"price":10.50,"tags":[{"a":"\\""}],"home":{"zip":"x"}}'
        second = {"id": 2, "home": {"zip": None, "city": "b"}, "new": True, "odd": odd}
        self.has_rows("drift", [empty | it for it in [first, second, {"id": 3, "price": 11, "odd": '{"odd":1}'}]])
        until(lambda: "its column odd" in str(dev.status("drift")["warnings"]))

    def test_a_key_is_not_rescued(self):
        topic("keyed", change(1, "a"))
        dev.create_table("keyed", "--mode=upsert", "--rescue-column=odd")
        self.has_rows("keyed", [{"id": 1, "v": "a"}])
        dev.send("keyed", change("x", "b"))
        self.assertIn("field id", dev.failure("keyed"))

    def test_declared_columns_take_text_and_milliseconds(self):
        values = ["a", 1.5, True, {"x": [1, None]}]
        times = [1_700_000_000_001, "9999-12-31T23:59:59Z", "1970-01-01T01:00:00+01:00", None]
        seconds = '{"id": 9, "at": 1700000000}'
        topic("declared", seconds, *({"id": n, "v": values[n], "at": times[n]} for n in range(4)))
        dev.create_table("declared", "--columns=v string, at timestamptz", "--dead-letters=declared-letters")
        texts = ["a", "1.5", "true", '{"x":[1,null]}']
        moments = [(2023, 11, 14, 22, 13, 20, 1000), (9999, 12, 31, 23, 59, 59), (1970, 1, 1)]
        moments = [*(dt.datetime(*it, tzinfo=dt.UTC) for it in moments), None]
        self.has_rows("declared", [{"id": n, "v": texts[n], "at": moments[n]} for n in range(4)])
        self.assertEqual(dev.consume("declared-letters"), [seconds])

    def test_an_alias_keeps_its_column(self):
        def avro(row, **field):
            fields = [{"name": "id", "type": "long"}, {"type": "string", **field}]
            schema = {"type": "record", "name": "row", "fields": fields}
            url, body = f"{dev.registry}/subjects/aliased-value/versions", json.dumps({"schema": json.dumps(schema)})
            out = io.BytesIO()
            fastavro.schemaless_writer(out, schema, row)
            return b"\0" + json.loads(http("POST", url, body)[1])["id"].to_bytes(4) + out.getvalue()

        old = avro({"id": 1, "mail": "a"}, name="mail")
        topic("aliased", old, avro({"id": 2, "email": "b"}, name="email", aliases=["mail"]))
        dev.create_table("aliased")
        self.has_rows("aliased", [{"id": 1, "mail": "a"}, {"id": 2, "mail": "b"}])
        self.assertEqual(list(table(dev.url, "aliased").name_mapping())[1].names, ["mail", "email"])

    def test_change_events_need_not_have_their_nulls(self):
        def event(op, number, **rows):
            return {"id": number}, {**rows, "op": op}

        inserts = [event("c", number, after={"id": number, "op": "c"}) for number in [1, 2]]
        topic("events", *inserts, event("d", 2, before={"id": 2}))
        dev.create_table("events")
        self.has_rows("events", [{"id": 1, "op": "c"}])
        dev.stop_table("events")
        dev.resume_table("events")
        dev.send("events", change(3, "plain"))
        self.assertIn("is not a change event", dev.failure("events"))

    def test_rows_with_a_field_op_are_no_change_events(self):
        row = {"id": 1, "op": "d", "before": {"a": 1}}
        topic("audit", ({"id": 1}, row))
        dev.create_table("audit", "--mode=upsert")
        self.has_rows("audit", [row])
        dev.send("audit", ({"id": 1}, {"op": "d", "before": {"a": 1}}))
        self.assertIn("set value.envelope", dev.failure("audit"))

    def test_an_unchanged_value_without_a_row_can_be_null(self):
        def event(number, body):
            return {"id": number}, {"before": None, "after": {"id": number, "body": body}, "source": {}, "op": "u"}

        topic("toast", event(1, "long"), event(2, "__debezium_unavailable_value"))
        dev.create_table("toast", "-sunavailable.values=null")
        self.has_rows("toast", [{"id": 1, "body": "long"}, {"id": 2, "body": None}])

    def test_a_key_in_two_partitions_gets_its_latest_value(self):
        dev.tool("topic", "create", "moved", "--partitions=2", "--config=cleanup.policy=compact")
        now_ms = int(time.time() * 1000)
        dev.send("moved", change(1, "new"), change(2, None), partition=1, timestamp_ms=now_ms)
        dev.create_table("moved", "--tasks=2")
        self.has_rows("moved", [{"id": 1, "v": "new"}])
        dev.stop_table("moved")
        dev.resume_table("moved")
        dev.send("moved", *(change(number, "old") for number in [1, 2, 3]), timestamp_ms=now_ms - MINUTE_MS)
        self.has_rows("moved", [{"id": 1, "v": "new"}, {"id": 3, "v": "old"}])
        dev.send("moved", change(1, None), change(2, "newer"), timestamp_ms=now_ms + MINUTE_MS)
        self.has_rows("moved", [{"id": 2, "v": "newer"}, {"id": 3, "v": "old"}])

    def test_a_table_goes_on_after_retention_has_taken_all_that_it_has(self):
        topic("aged", {"id": 1})
        dev.create_table("aged")
        self.has_rows("aged", [{"id": 1}])
        dev.stop_table("aged")
        dev.tool("topic", "delete-records", "aged", "--before=1", "--execute", "--yes")
        dev.send("aged", {"id": 2})
        dev.resume_table("aged")
        self.has_rows("aged", [{"id": 1}, {"id": 2}])

    def test_new_fields_of_many_records_make_one_schema(self):
        topic("wide", *({f"field_{number}": number} for number in range(60)))
        dev.create_table("wide")
        becomes(lambda: len(by_pyiceberg(dev.url, "wide")), 60)
        self.assertEqual([len(schema.fields) for schema in table(dev.url, "wide").schemas().values()], [60])


class Forgetful(Dev):
    """A node that gives the offsets of a cut to new records. It would skip those below a stored high watermark."""

    def prepare(self) -> list[str]:
        return [*super().prepare(), f"--set=replica.high.watermark.checkpoint.interval.ms={60 * MINUTE_MS}"]


class CutLog(unittest.TestCase):
    def test_records_in_the_place_of_lost_ones_stop_the_task(self):
        def ids():
            return sorted(row["id"] for row in by_pyiceberg(node.url, "t"))

        node = Forgetful()
        self.addCleanup(node.kill)
        node.tool("topic", "create", "t")
        node.send("t", {"id": 0})
        segment = next(node.folder.rglob("t-0/*.log"))
        size = segment.stat().st_size
        node.send("t", {"id": 1}, {"id": 2})
        node.create_table("t")
        becomes(ids, [0, 1, 2])
        node.stop_table("t")
        # A power cut takes the end of the log, which is not synced, and leaves the table, which is.
        node.kill()
        with segment.open("r+b") as file:
            file.truncate(size)
        node.start()
        node.send("t", {"id": 3}, {"id": 4}, {"id": 5})
        until(lambda: node.resume_table("t") or True)
        self.assertIn("its log was truncated", node.failure("t"))
        self.assertEqual(ids(), [0, 1, 2])
        node.rebuild_table("t")
        node.send("t", {"id": 6})
        becomes(ids, [0, 3, 4, 5, 6])

    def test_a_cut_is_noticed_by_the_leader_epoch_if_the_timestamps_are_equal(self):
        node, now_ms = Forgetful(), time.time_ns() // 10**6
        self.addCleanup(node.kill)
        node.tool("topic", "create", "t")
        node.send("t", {"id": 0})
        segment = next(node.folder.rglob("t-0/*.log"))
        size = segment.stat().st_size
        node.send("t", {"id": 1}, {"id": 2}, timestamp_ms=now_ms)
        node.create_table("t")
        becomes(lambda: len(by_pyiceberg(node.url, "t")), 3)
        node.stop_table("t")
        node.kill()
        with segment.open("r+b") as file:
            file.truncate(size)
        node.start()
        node.send("t", {"id": 3}, {"id": 4}, {"id": 5}, timestamp_ms=now_ms)
        until(lambda: node.resume_table("t") or True)
        self.assertIn("t-0 has lost the offsets 1 to 2", node.failure("t"))
