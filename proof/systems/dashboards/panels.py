"""Reads the queries of Grafana dashboards and of Prometheus alerts."""

import json
import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

# The JVM, the kubelet and Prometheus itself report these.
FOREIGN_METRIC = re.compile(r"\b(jvm|container|kubelet)_\w+|\bup\{")
METRIC = re.compile(r"\bkafka_[a-z_]+")


def _all_panels(parent: Any) -> Iterator[Any]:
    for panel in parent.get("panels", []):
        yield panel
        yield from _all_panels(panel)


def _filled(query: str, variables: Mapping[str, str]) -> str:
    return re.sub(r"\$\{?(\w+)\}?", lambda variable: variables[variable[1]], query)


def panels(dashboard: Path, variables: Mapping[str, str]) -> list[tuple[str, list[str]]]:
    """Returns the title and the queries of each panel that shows Kafka's own metrics."""
    found = []
    for panel in _all_panels(json.loads(dashboard.read_text())):
        queries = [target["expr"] for target in panel.get("targets", []) if target.get("expr")]
        if queries and not any(FOREIGN_METRIC.search(query) for query in queries):
            found.append((panel["title"].strip(), [_filled(query, variables) for query in queries]))
    return found


def variable_queries(dashboard: Path, variables: Mapping[str, str]) -> list[str]:
    """Returns the queries that fill a dashboard's drop-down lists."""
    listed = json.loads(dashboard.read_text())["templating"]["list"]
    found = (re.search(r"query_result\((.*)\)", json.dumps(variable["query"])) for variable in listed)
    return [_filled(query[1].replace('\\"', '"'), variables) for query in found if query]


def alerts(rules: Path) -> dict[str, str]:
    """Returns the expression of each alert on Kafka's own metrics."""
    found = re.findall(r"- alert: (.*)\n(?:.*\n)*?\s*expr: (.*)", rules.read_text())
    return {name: query for name, query in found if not FOREIGN_METRIC.search(query)}
