"""The shipped alert rules, with every duration shortened by the same factor and nothing else changed."""

import re
from typing import Any

import yaml

from harness.nodes import ROOT

# The shortest range, two minutes, still holds three scrapes.
SPEED_UP = 20
UNIT_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
RANGE_OR_OFFSET = re.compile(r"(?:(?<=\[)|(?<=offset ))\d+[smhd]\b")
# In a rule about a metric in seconds, a lower bound of three digits or more is a duration too.
AGE_THRESHOLD = re.compile(r"(?<=> )\d{3,}\b")


def seconds(duration: str) -> float:
    """Returns how long a duration of the rules, such as `15m`, lasts in the tests."""
    return int(duration[:-1]) * UNIT_SECONDS[duration[-1]] / SPEED_UP


def shorter(duration: str) -> str:
    return f"{seconds(duration) * 1000:.0f}ms"


def shortened_expression(expression: str) -> str:
    expression = RANGE_OR_OFFSET.sub(lambda found: shorter(found[0]), expression)
    if "_seconds" in expression:
        expression = AGE_THRESHOLD.sub(lambda found: str(int(found[0]) / SPEED_UP), expression)
    return expression


def shipped() -> Any:
    return yaml.safe_load((ROOT / "monitoring/alerts.yml").read_text())


def rules_of(file: Any) -> list[dict[str, Any]]:
    return [rule for group in file["groups"] for rule in group["rules"]]


SHIPPED_RULES = rules_of(shipped())


def alert_names() -> set[str]:
    return {rule["alert"] for rule in SHIPPED_RULES if "alert" in rule}


def metrics_of(alert: str) -> set[str]:
    expressions = (rule["expr"] for rule in SHIPPED_RULES if rule.get("alert") == alert)
    return set(re.findall(r"\b(?:kafka|klamm|process)_\w+", " ".join(expressions)))


def shortened() -> Any:
    file = shipped()
    for rule in rules_of(file):
        rule["expr"] = shortened_expression(rule["expr"])
        if "for" in rule:
            rule["for"] = shorter(rule["for"])
    return file
