"""A table of the last release is continued, and that release still continues it afterwards."""

import os
import unittest

from harness.launcher import KLAMM, run
from harness.waiting import becomes, until
from tables.lake import Dev, by_duckdb, by_pyiceberg
from upgrade import ROLLS_BACK

EARLIER = os.path.abspath(os.environ["KLAMM_EARLIER"])


class Tables(unittest.TestCase):
    def test_upserts_go_on_after_an_upgrade_and_after_the_way_back(self):
        def restart(binary):
            dev.process.terminate()
            dev.process.wait()
            dev.command[0] = binary
            dev.start()

        def change(number, row):
            latest[number] = row and {"id": number, **row}
            event = {"before": None, "after": latest[number], "source": {}, "op": "u" if row else "d"}
            dev.send("users", ({"id": number}, event))

        def check():
            rows = [row for _, row in sorted(latest.items()) if row]
            becomes(lambda: sorted(by_pyiceberg(dev.url, "users"), key=lambda row: row["id"]), rows)
            self.assertEqual(sorted(by_duckdb(dev.url, "users"), key=lambda row: row["id"]), rows)
            until(
                lambda: dev.status("users"), lambda it: (it["state"], it["lag"], it["warnings"]) == ("RUNNING", 0, [])
            )

        class Earlier(Dev):
            def prepare(self):
                return [EARLIER, *super().prepare()[1:]]

        dev, latest = Earlier(), {}
        self.addCleanup(dev.kill)
        dev.tool("topic", "create", "users")
        for number in range(4):
            change(number, {"a.b": number, "area": "x"})
        addresses = ["--url", dev.connect, "--registry", dev.registry, "--catalog", dev.url, "-b", dev.address]
        run(EARLIER, "table", "create", "users", "--partition-by=area", "-supkeep.interval.ms=1000", *addresses)
        check()
        for step, binary in enumerate([KLAMM, EARLIER, KLAMM] if ROLLS_BACK else [KLAMM]):
            restart(binary)
            change(step, None)
            change(3, {"a.b": 10 + step, "area": f"y{step}"})
            change(4 + step, {"a.b": step, "area": "x"})
            check()
