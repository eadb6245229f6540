"""`klamm database` for one copy, on a `klamm dev` of its own."""

import json
import subprocess
from typing import Any

from copies.readers import Lake
from harness.launcher import KLAMM, run
from harness.waiting import until
from tables.lake import Dev


class Copy:
    def __init__(self, dev: Dev, name: str) -> None:
        self.dev = dev
        self.name = name
        self.lake = Lake(dev.url, name)
        self.into_lake = f"--to=iceberg:{dev.url}"

    def run(self, command: str, *arguments: object) -> str:
        brokers = [] if command in {"status", "pause", "resume"} else ["-b", self.dev.address]
        return run(KLAMM, "database", command, self.name, *arguments, "--url", self.dev.connect, *brokers)

    def status(self) -> Any:
        """The exit code is that of the copy's state, so it does not count here."""
        command = [KLAMM, "database", "status", self.name, "--json", "--url", self.dev.connect]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if not done.stdout:
            raise OSError(done.stderr)
        return json.loads(done.stdout)

    def tables(self) -> dict[str, Any]:
        return {table["table"]: table for table in self.status()["tables"]}

    def waits(self, table: str, words: str) -> None:
        """Waits until a table waits for a reason with these words."""

        def is_waiting(tables: dict[str, Any]) -> bool:
            return table in tables and tables[table]["state"] == "waiting" and words in tables[table]["reason"]

        until(self.tables, is_waiting, what=f"{table} to wait for {words}")

    def becomes_current(self, seconds: float = 90) -> None:
        until(self.status, lambda status: status["state"] == "current", seconds)
