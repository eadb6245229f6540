"""The commands that undo a wrong first try, with the catalog of `klamm dev`."""

import json
import threading
import unittest
from itertools import count

from harness.waiting import becomes, until
from tables.lake import Dev, by_duckdb, by_pyiceberg, table

AT = "2026-01-01T10:00:00Z"
TYPED = ["--columns=at timestamptz", "--partition-by=day(at)"]


def setUpModule():
    global dev
    dev = Dev()
    unittest.addModuleCleanup(dev.kill)


def ids(name):
    return sorted(row["id"] for row in by_pyiceberg(dev.url, name))


def filled(name, *options):
    dev.tool("topic", "create", name)
    dev.send(name, {"id": 0, "at": AT})
    dev.create_table(name, *options)
    becomes(lambda: ids(name), [0])


def folders(name):
    return list(dev.folder.rglob(f"warehouse/default/{name}*"))


def connectors(name):
    return [it["connector"] for it in json.loads(dev.at_worker("table", "list", "--json")) if it["topic"] == name]


class Commands(unittest.TestCase):
    def test_options_that_a_table_does_not_follow_are_refused(self):
        filled("first")
        dev.at_worker("table", "delete", "default.first")
        for options, words in [
            (TYPED[:1], "its column at has the type string"),
            (["--partition-by=id"], "its partitioning differs"),
            (["-stable.property.a=b"], "its property a"),
            (["--format=json", "-svalue.converter=StringConverter"], "has no effect"),
        ]:
            with self.assertRaisesRegex(OSError, words):
                dev.create_table("first", *options)
        dev.create_table("first", "--columns=id long, more date")
        dev.send("first", {"id": 1})
        becomes(lambda: ids("first"), [0, 1])
        dev.at_worker("connect", "edit", "table-first", "-s", "partition.by=id")
        until(lambda: "its partitioning differs" in str(dev.status("first")["warnings"]))

    def test_readers_keep_all_rows_through_a_rebuild_under_load(self):
        def write_and_read():
            for number in count(1):
                dev.send("clicks", {"id": number, "at": AT})
                sent.append(number)
                seen.append(len(ids("clicks")))
                if done.is_set():
                    return

        filled("clicks")
        sent, seen, done = [0], [], threading.Event()
        load = threading.Thread(target=write_and_read)
        load.start()
        try:
            kept = dev.rebuild_table("clicks", *TYPED).split()[-1].removeprefix("default.")
            self.assertTrue(load.is_alive(), "a reader has failed")
        finally:
            done.set()
            load.join()
        self.assertEqual(seen, sorted(seen))
        becomes(lambda: ids("clicks"), sent)
        types = [str(table(dev.url, name).schema().find_type("at")) for name in [kept, "clicks"]]
        self.assertEqual((types, table(dev.url, "clicks").spec().fields[0].name), (["string", "timestamptz"], "at_day"))
        self.assertEqual((connectors("clicks"), dev.status("clicks")["warnings"]), (["table-clicks"], []))
        dev.at_worker("table", "drop", f"default.{kept}", "--catalog", dev.url)
        self.assertEqual(sorted(row["id"] for row in by_duckdb(dev.url, "clicks")), sent)
        dev.at_worker("table", "drop", "clicks")
        self.assertEqual((folders("clicks"), connectors("clicks")), ([], []))

    def test_a_rebuild_that_fails_leaves_the_table_as_it_is(self):
        filled("stays")
        with self.assertRaisesRegex(OSError, "(?s)field at.*was not replaced"):
            dev.rebuild_table("stays", "--columns=at boolean")
        dev.send("stays", {"id": 1})
        becomes(lambda: ids("stays"), [0, 1])
        dev.tool("topic", "delete-records", "stays", "--before=1", "--execute", "--yes")
        with self.assertRaisesRegex(OSError, "begins at offset 1"):
            dev.rebuild_table("stays")
        dev.rebuild_table("stays", "--allow-missing")
        self.assertEqual((ids("stays"), connectors("stays")), ([1], ["table-stays"]))

    def test_a_rebuild_changes_the_mode_and_keeps_text(self):
        dev.produce("words", "a|one", "b|two", "a|three")
        dev.create_table("words")
        becomes(lambda: len(by_pyiceberg(dev.url, "words")), 3)
        dev.rebuild_table("words", "--mode=upsert", "--columns=more long")
        rows = sorted((row["_kafka_key"], row["value"]) for row in by_pyiceberg(dev.url, "words"))
        self.assertEqual(rows, [("a", "three"), ("b", "two")])

    def test_the_advice_after_a_truncate_works(self):
        def insert(number):
            return {"id": number}, {"before": None, "after": {"id": number}, "source": {}, "op": "c"}

        dev.tool("topic", "create", "emptied")
        dev.send("emptied", insert(1))
        dev.create_table("emptied")
        becomes(lambda: ids("emptied"), [1])
        dev.send("emptied", {"source": {}, "op": "t"}, insert(2))
        dev.rebuild_table(*dev.failure("emptied").split("klamm table rebuild ")[1].split(",")[0].split())
        dev.send("emptied", insert(3))
        becomes(lambda: ids("emptied"), [2, 3])

    def test_a_dropped_table_is_created_again_from_the_start(self):
        filled("again")
        until(lambda: "again" in dev.tool("group", "describe", "connect-table-again").split())
        dev.at_worker("table", "delete", "again")
        dev.at_worker("table", "drop", "again", "--catalog", dev.url)
        self.assertEqual(folders("again"), [])
        for name in ["again", "default.../x"]:
            with self.assertRaisesRegex(OSError, "has no table|must be NAMESPACE.TABLE"):
                dev.at_worker("table", "drop", name, "--catalog", dev.url)
        dev.create_table("again", *TYPED)
        becomes(lambda: ids("again"), [0])

    def test_metrics_have_the_figures_of_the_list(self):
        filled("measured")
        labels = '{connector="table-measured",topic="measured"}'
        wanted = {f"klamm_table_{name}{labels} {value}" for name, value in {"up": 1, "rows": 1, "lag": 0}.items()}
        until(lambda: wanted <= set(dev.at_worker("table", "list", "--prometheus").splitlines()))
        self.assertIn("connector table-measured", dev.at_worker("table", "describe", "default.measured"))
