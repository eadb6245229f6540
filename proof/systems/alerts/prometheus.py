"""A Prometheus that evaluates the shortened rules."""

import json
import math
import time
import urllib.parse
from collections.abc import Iterable, Mapping
from typing import Any

from alerts import rules
from harness.launcher import Server, http, program
from harness.nodes import rest

SCRAPE_SECONDS = 2


class Prometheus(Server):
    def __init__(self, jobs: Mapping[str, Iterable[str]]) -> None:
        """`jobs` has the addresses that each job scrapes."""
        self.jobs = {job: list(targets) for job, targets in jobs.items()}
        super().__init__()

    def prepare(self) -> list[str]:
        configuration = {
            "global": {"scrape_interval": f"{SCRAPE_SECONDS}s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yml"],
            "scrape_configs": [
                {"job_name": job, "static_configs": [{"targets": targets}]} for job, targets in self.jobs.items()
            ],
        }
        # JSON is valid YAML.
        (self.folder / "prometheus.yml").write_text(json.dumps(configuration))
        (self.folder / "alerts.yml").write_text(json.dumps(rules.shortened()))
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self.address}"]
        return [program("prometheus", "apt install prometheus"), *options]

    def is_ready(self) -> bool:
        return http("GET", f"http://{self.address}/-/ready")[0] == 200

    def query(self, expression: str) -> Any:
        arguments = urllib.parse.urlencode({"query": expression})
        return rest(f"http://{self.address}/api/v1/query?{arguments}")["data"]["result"]

    def latest(self, metrics: Iterable[str]) -> list[str]:
        """Returns the latest samples above zero, as text."""
        found = (series for metric in metrics for series in self.query(f"{metric} > 0"))
        return [" ".join([*series["metric"].values(), series["value"][1]]) for series in found]

    def has_scraped_all_for(self, seconds: float) -> bool:
        """Whether all targets respond now, and did so that long ago."""
        found = self.query(f"up == 1 and up offset {math.ceil(seconds)}s == 1")
        return len(found) == sum(map(len, self.jobs.values()))

    def alerts_since(self, since: float, states: str) -> set[str]:
        """Returns the alerts that have been in one of these states since that time of `time.monotonic`."""
        milliseconds = math.ceil((time.monotonic() - since) * 1000)
        found = self.query(f'count_over_time(ALERTS{{alertstate=~"{states}"}}[{milliseconds}ms])')
        return {series["metric"]["alertname"] for series in found}

    def failed_rules(self) -> dict[str, str]:
        """Returns the error of each rule whose latest evaluation has failed."""
        groups = rest(f"http://{self.address}/api/v1/rules")["data"]["groups"]
        return {rule["name"]: rule["lastError"] for group in groups for rule in group["rules"] if "lastError" in rule}
