"""Short guides on monitoring and development: their commands print what they show."""

import json
import re
import shlex
import sys

from harness.launcher import KLAMM, Process, address
from harness.nodes import ROOT, Case, blocks
from harness.waiting import until
from tutorials.page import agrees

CONSUMER_LAG = "guides/monitor/consumer-lag.md"
LOG_LEVELS = "guides/monitor/log-levels.md"
NODE_PROBLEMS = "guides/monitor/node-problems.md"
LOG_DUMP = "guides/monitor/log-dump.md"
CANARY = "guides/monitor/canary.md"
LARGE_RECORDS = "guides/develop/large-records.md"
FAULTS = "guides/develop/faults.md"
DEFAULT_BROKER = "127.0.0.1:9092"


def code(page: str, language: str) -> list[str]:
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)


class Guides(Case):
    def assert_prints(self, script: str, shown: str) -> None:
        printed = self.sh(f"exec 2>&1\n{script}")
        self.assertTrue(agrees(printed, shown), f"{script}printed\n{printed}\nand the page shows\n{shown}")

    def test_consumer_lag_is_found_and_skipped(self) -> None:
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {})
        self.sh("""klamm topic create orders --partitions 2
            for partition in 0 1; do seq 100 | klamm produce orders --partition $partition; done
            klamm consume orders --group billing --from-beginning --max-count 200
            seq 500 | klamm produce orders --partition 1 --timestamp 12m""")
        describe, grow, preview, skip, retain = blocks(CONSUMER_LAG)
        described, plan = code(CONSUMER_LAG, "text")

        self.assertIn("[group-behind]", self.sh("klamm doctor", 1))
        # The age grows while the test runs.
        self.assert_prints(describe, described.replace("12m", "1…"))
        self.sh(grow)
        self.assert_prints(preview, plan)
        self.sh(skip + retain)
        self.assertIn("lag 0\n", self.sh(describe))
        self.assertNotIn("[group-behind]", self.sh("klamm doctor", None))

    def test_the_log_level_is_set_at_startup_and_changed(self) -> None:
        verbose, by_module, link, change, describe, restore = blocks(LOG_LEVELS)
        changed, described, _ = code(LOG_LEVELS, "text")
        broker = address()
        self.node_file("server", 1, broker, [address()], {"log.dirs": self.folder / "data"})
        self.sh("klamm format --config server.properties --cluster-id $(klamm random-uuid)")
        self.sh(link)
        change, describe, restore = (block.replace(DEFAULT_BROKER, broker) for block in [change, describe, restore])

        def start(name: str, command: str) -> Process:
            node = self.spawn(name, "bash", "-c", f"cd {shlex.quote(str(self.folder))}; exec env {command}")
            node.wait_for("is ready")
            return node

        node = start("verbose", verbose)
        self.assertIn("root=INFO", self.sh(describe))
        self.assert_prints(change, changed)
        node.wait_for("changed the log level to debug")
        self.assert_prints(describe, described)
        self.sh(restore)
        self.assertIn("root=WARN", self.sh(describe))
        node.end()

        node = start("by-module", by_module)
        self.sh(describe)
        node.wait_for("closed the connection from")

    def test_events_explain_a_fenced_broker_and_a_controller_election(self) -> None:
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {}, count=3)
        fencings, elections = blocks(NODE_PROBLEMS)
        crashed = "refuses connections: its process has ended"
        self.assertIn(f"`{crashed}`", (ROOT / "docs" / NODE_PROBLEMS).read_text())
        self.assertNotIn(crashed, self.sh(fencings))

        leader = int(re.findall(r"(?m)^ *(\d+) .*\bleader\b", self.sh("klamm quorum describe"))[0])
        self.nodes.pop(leader - 1).kill()
        survivor = re.findall(r"PLAINTEXT://([^,]+)", (self.folder / f"node{leader % 3 + 1}.properties").read_text())
        self.environment["KLAMM_BOOTSTRAP"] = survivor[0]

        until(lambda: self.sh(fencings, None), lambda events: crashed in events, what="the reason for the fencing")
        until(lambda: self.sh(elections, None), lambda events: "has ended" in events, what="the election's reason")
        self.assertRegex(self.sh(elections), rf"(?m)^ *(?!{leader} )\d+ .*\bleader\b")

    def test_a_segment_is_dumped_and_its_truncated_batch_is_found(self) -> None:
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {"log.dirs": self.folder / "data"})
        self.sh(r"""klamm topic create orders --partitions 1
            printf 'a:one\nb:two\n' | klamm produce orders -K: --transactional
            klamm consume orders --from-beginning --read-committed --max-count 2""")
        self.nodes[0].terminate()
        self.nodes[0].wait()
        dump, verify = (f"cd data\n{block}" for block in blocks(LOG_DUMP))
        dumped, damaged = code(LOG_DUMP, "text")

        self.assert_prints(dump, re.sub(r"\d{4}-\S+Z", "…", dumped))
        self.sh(verify)

        # A crash leaves the first bytes of another batch at the end of the segment.
        segment = self.folder / "data/orders-0/00000000000000000000.log"
        batches = segment.read_bytes()
        segment.write_bytes(batches + batches[:8])
        self.assertIn(damaged, self.sh(verify, 1))

    def test_the_canary_reports_whether_each_partition_is_available(self) -> None:
        self.environment["KLAMM_BOOTSTRAP"] = self.klamm("node", {}, count=3)
        create, probe = blocks(CANARY)
        [shown] = code(CANARY, "text")
        available = re.sub(r"(canary_duration_ms\S+) \d+", r"\1 …", shown)

        self.sh(create)
        # The second run must read its own records, not those of the first.
        for _ in range(2):
            self.assert_prints(probe, available)

        # Rejected writes fail at once, whereas an offline partition would take the full timeout.
        self.sh("klamm config set --topic canary max.message.bytes=20")
        unavailable = available.replace("} 1\n", "} 0\n")
        until(lambda: self.sh(probe), lambda printed: agrees(printed, unavailable), what="the canary to fail")

    def test_a_large_record_is_replicated_and_read(self) -> None:
        broker = self.klamm("node", {"default.replication.factor": 2, "min.insync.replicas": 2}, count=2)
        self.environment["KLAMM_BOOTSTRAP"] = broker
        create, produce, check = blocks(LARGE_RECORDS)
        [size] = code(LARGE_RECORDS, "text")

        self.sh(create + produce)
        self.assert_prints(check, size)

        [program] = code(LARGE_RECORDS, "python")
        self.sh(shlex.join([sys.executable, "-c", program.replace(DEFAULT_BROKER, broker)]))
        self.assert_prints(check, size * 2)

    def test_a_producer_outlasts_an_injected_error(self) -> None:
        cluster = self.spawn("cluster", KLAMM, "cluster", "test", "--faults")
        addresses = json.loads(until(lambda: re.search(r"^\{.*\}$", cluster.log(), re.MULTILINE), what="its ports")[0])
        self.environment["KLAMM_BOOTSTRAP"] = addresses["bootstrap_servers"]
        self.environment["KLAMM_FAULTS_URL"] = addresses["faults_url"]
        inject, produce, check = blocks(FAULTS)
        injected, checked = code(FAULTS, "text")

        self.assert_prints(inject, injected)
        self.sh(produce)
        self.assert_prints(check, checked)
