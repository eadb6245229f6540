"""A copy of a database, and `klamm database verify` on it."""

import json
import subprocess
from typing import Any

from harness.cluster import Broker, Worker
from harness.launcher import KLAMM, run
from harness.waiting import becomes

VERIFY_SECONDS_MAX = 600


class Copy:
    def __init__(self, broker: Broker, worker: Worker, name: str, *options: str) -> None:
        self.name = name
        self.worker = ["--url", f"http://{worker.address}"]
        self.addresses = [*self.worker, "-b", broker.address]
        run(KLAMM, "database", "copy", name, *options, *self.addresses)

    def wait(self, tables: int) -> None:
        """Waits until the copy has this many tables, and all are current."""

        def states() -> list[str]:
            status = json.loads(run(KLAMM, "database", "status", self.name, "--json", *self.worker))
            return [table["state"] for table in status["tables"]]

        becomes(states, ["current"] * tables, seconds=300)

    def verify(self, *options: str) -> tuple[int, str]:
        """Returns the exit code and all output."""
        done = self.run_verify(*options)
        return done.returncode, done.stdout + done.stderr

    def findings(self, *options: str) -> dict[str, Any]:
        """Returns the result of each `TABLE in TARGET`, without the table's schema."""
        done = self.run_verify("--json", *options)
        assert done.stdout, done.stderr
        found = {f"{each['table'].partition('.')[2]} in {each['target']}": each for each in json.loads(done.stdout)}
        assert (done.returncode == 0) == all(each["verdict"] == "equal" for each in found.values()), done
        return found

    def run_verify(self, *options: str) -> subprocess.CompletedProcess[str]:
        command = [KLAMM, "database", "verify", self.name, *options, *self.addresses]
        return subprocess.run(command, capture_output=True, text=True, timeout=VERIFY_SECONDS_MAX, check=False)
