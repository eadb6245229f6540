"""No alert is shipped without a test of this folder."""

import importlib
import unittest
from pathlib import Path

from alerts import rules
from alerts.case import PROVOKED


class Coverage(unittest.TestCase):
    def test_each_alert_is_provoked(self):
        for file in Path(__file__).parent.glob("test_*.py"):
            importlib.import_module(f"alerts.{file.stem}")
        self.assertEqual(PROVOKED, rules.alert_names())

    def test_only_durations_are_shortened(self):
        examples = {
            "rate(errors_total[5m]) > 1000": "rate(errors_total[15000ms]) > 1000",
            "lag_records offset 1h > 100": "lag_records offset 180000ms > 100",
            "lag_seconds > 900 unless acknowledged > 0": "lag_seconds > 45.0 unless acknowledged > 0",
        }
        self.assertEqual({rule: rules.shortened_expression(rule) for rule in examples}, examples)
