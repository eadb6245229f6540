"""A worker withholds secrets from grants on all topics also while its brokers run the last release."""

import os

from platform_team.test_rights import RECORD, SECRET, Stage, member


class EarlierBrokers(Stage):
    def test_only_grants_by_name_show_secrets(self):
        self.start(os.path.abspath(os.environ["KLAMM_EARLIER"]))
        self.check_sights()
        for name in ["newcomer", "monitor"]:
            self.assertEqual(self.sees(member(name)), {SECRET, RECORD}, name)
