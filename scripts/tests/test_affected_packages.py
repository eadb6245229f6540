"""`scripts/affected-packages` on this workspace."""

import subprocess
import unittest
from pathlib import Path

SCRIPT = Path(__file__).resolve().parent.parent / "affected-packages"


def reached(*paths):
    printed = subprocess.run([SCRIPT], input="\n".join(paths), stdout=subprocess.PIPE, text=True, check=True).stdout
    return {name.removeprefix("klamm-") for name in printed.split()}


class Reached(unittest.TestCase):
    def test_a_library_reaches_the_crates_above_it_and_none_below(self):
        crates = reached("crates/exact/src/lib.rs")
        self.assertLessEqual({"exact", "mirror", "backup", "klamm", "rules"}, crates)
        self.assertFalse({"client", "log", "connectors"} & crates)

    def test_the_broker_reaches_the_tests_that_start_one(self):
        crates = reached("crates/broker/src/lib.rs")
        self.assertLessEqual({"client", "streams"}, crates)
        self.assertFalse({"log", "connect-api"} & crates)

    def test_naming_a_crates_features_is_no_use_of_it(self):
        self.assertNotIn("formats", reached("crates/client/src/lib.rs"))

    def test_a_test_reaches_only_its_crate(self):
        self.assertEqual(reached("crates/log/tests/main.rs"), {"log", "rules"})

    def test_a_page_reaches_the_crates_that_read_it(self):
        crates = reached("docs/reference/settings.md", "docs/guides/develop/streams.md")
        self.assertEqual(crates, {"config", "streams", "operations", "klamm", "rules"})

    def test_a_file_of_one_crates_tests_reaches_the_others_that_read_it(self):
        self.assertLessEqual({"net", "broker", "klamm"}, reached("crates/net/tests/tls/java/chains/a.pem"))

    def test_the_lock_file_reaches_all(self):
        self.assertLessEqual({"protocol", "system", "klamm"}, reached("Cargo.lock"))
