"""A copy that release 0.3.0 has created continues with this code. KLAMM_EARLIER names that release's binary."""

# These are tests. The file lacks their prefix because the other tests of the package need no earlier binary.
# mypy: allow-untyped-defs, allow-untyped-calls

import os

from copies.test_trust import SqlCopyCase
from harness.databases import MariaDbWithLog, Postgres18
from harness.launcher import KLAMM, run
from harness.servers import Postgres
from harness.waiting import becomes

EARLIER = os.path.abspath(os.environ["KLAMM_EARLIER"])
TYPE = "SELECT data_type FROM information_schema.columns WHERE table_name = 't' AND column_name = 'ip'"


class Upgrade(SqlCopyCase):
    def setUp(self):
        super().setUp()
        self.dev.kill()
        self.dev.folder = self.dev.folder / "earlier"
        self.dev.folder.mkdir()

    def run_worker(self, binary):
        self.dev.process.terminate()
        self.dev.process.wait()
        self.dev.command[0] = binary
        self.dev.start()

    def upgrade(self, target):
        self.source = self.started(Postgres())
        self.target = self.started(target)
        self.source.sql("CREATE TABLE t (id int PRIMARY KEY, ip inet, v text); INSERT INTO t VALUES (1, '::1', 'a'), (3, NULL, 'c')")
        self.run_worker(EARLIER)
        addresses = ["--url", self.dev.connect, "-b", self.dev.address]
        run(EARLIER, "database", "copy", "shop", "--from", self.source.url, "--to", target.url, *addresses)
        self.settles()
        backup = target.backup()
        column_type = target.sql(TYPE)

        # Only a table that is written from the topic's start again loses this row.
        target.sql("INSERT INTO t (id) VALUES (99)")
        self.run_worker(KLAMM)
        self.source.sql("ALTER TABLE t RENAME v TO w; INSERT INTO t VALUES (2, '::2', 'b'); DELETE FROM t WHERE id = 1")
        becomes(lambda: target.sql("SELECT id, w FROM t WHERE id < 99 ORDER BY id"), "2|b\n3|c")
        self.copy.becomes_current()
        self.assertEqual(target.sql("SELECT id FROM t ORDER BY id"), "2\n3\n99")
        self.assertEqual((self.operations("t"), target.sql(TYPE)), ("rrcd", column_type))
        self.assertIn("already exists", self.configure())

        # The backup has no state, and the group's offset is ahead of it.
        target.restore(backup)
        self.settles()
        self.assertEqual(self.operations("t"), "rrcd")

    def test_postgres_keeps_its_types_until_a_rebuild(self):
        self.upgrade(Postgres18())
        self.copy.run("resync", "public.t", "--rebuild")
        becomes(lambda: self.target.sql(TYPE), "inet")
        self.settles()

    def test_mariadb(self):
        self.upgrade(MariaDbWithLog())
