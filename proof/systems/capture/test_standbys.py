"""The test servers themselves: the other tests prove nothing if a fail-over or a restore does not happen."""

import unittest

from harness.databases import DATABASES


class Standbys(unittest.TestCase):
    def test_a_promoted_standby_has_the_rows_and_a_restore_loses_the_later_ones(self) -> None:
        for name, kind in DATABASES.items():
            with self.subTest(name):
                primary = kind()
                primary.sql("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
                standby = primary.standby()
                primary.sql("INSERT INTO t VALUES (2)")
                standby.catch_up()
                primary.kill()
                standby.promote()
                standby.replace(primary)
                self.assertEqual(primary.sql("INSERT INTO t VALUES (3); SELECT sum(id) FROM t"), "6")
                backup = standby.backup()
                standby.sql("INSERT INTO t VALUES (4)")
                standby.restore(backup)
                self.assertEqual(standby.sql("SELECT sum(id) FROM t"), "6")
                standby.kill()
