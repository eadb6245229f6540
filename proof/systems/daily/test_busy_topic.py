"""`consume` on a topic that grows while it looks."""

from harness.nodes import Case
from harness.waiting import until


class BusyTopic(Case):
    def test_the_last_records_are_as_many_as_asked_for(self):
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {})
        self.sh("klamm topic create clicks --partitions 1")
        self.spawn("writer", "bash", "-c", "exec klamm produce clicks < <(while echo click; do sleep 0.001; done)")
        self.sh("klamm consume clicks --from-beginning --max-count 3")

        offsets = set()

        def look():
            last = self.sh(r"klamm consume clicks --from -3 --until-end --format '%o\n'").split()
            self.assertEqual(len(last), 3, last)
            offsets.update(last)
            return len(offsets) > 100

        until(look, what="a growing topic")
