"""A backup of the last release is restored and continued, and that release still reads it afterwards."""

import os

from backup.records import values, write
from harness.nodes import Case
from upgrade import ROLLS_BACK

EARLIER = os.path.abspath(os.environ["KLAMM_EARLIER"])


class Backups(Case):
    def test_a_backup_of_the_last_release_is_continued_and_keeps_its_history(self):
        self.environment["KLAMM_BOOTSTRAP"] = broker = self.klamm("node", {})
        self.sh("klamm topic create t --partitions 1")
        for days, value in [(30, "a"), (20, "b"), (10, "c")]:
            write(broker, "t", [value])
            past = f"DONT_FAKE_MONOTONIC=1 faketime -f -{days}d"
            self.sh(f"{past} {EARLIER} backup --to backup --once --retention forever")
        self.sh("klamm backup drill --from backup")
        write(broker, "t", ["d"])
        self.sh("klamm backup --to backup --once; klamm backup --to backup --once; klamm backup verify --from backup")
        self.sh("klamm restore --from backup --point 1 --topic t=first --execute")
        self.sh(f"{EARLIER if ROLLS_BACK else 'klamm'} restore --from backup --topic t=last --execute")
        self.assertEqual([values(broker, "first"), values(broker, "last")], [["a"], list("abcd")])
