"""The relay and the bill with TLS, SASL and rights, and with a store that refuses the credentials. Needs root."""

import os
import unittest
from contextlib import ExitStack

from backup.records import batches, write
from harness.launcher import KLAMM, run
from harness.waiting import until
from zones.cluster import BOOTSTRAP, RELAY
from zones.secure import KEYS, SecureCluster

# A value is also its key. Together they fill a beat, so that it does not go directly.
LARGE_VALUE = os.urandom(75_000).hex()


class Secure(unittest.TestCase):
    def setUp(self):
        self.cluster = SecureCluster(self.enterContext(ExitStack()))
        self.written = 0

    def is_relayed(self, topic):
        """Writes a record, and returns whether both followers have read it from the store."""
        labels = "klamm_rack_bytes_total", f'topic="{topic}"', 'route="store"'
        before = self.cluster.metric(*labels)
        write(BOOTSTRAP, topic, [LARGE_VALUE], self.cluster.librdkafka())
        self.written += 1
        return self.cluster.metric(*labels) - before >= 4 * len(LARGE_VALUE)

    def restart_with(self, keys):
        self.cluster.write_credentials(keys)
        for zone in self.cluster.zones.values():
            zone.node.terminate()
            zone.node.wait()
            zone.restart_node()
            self.cluster.wait_until_healthy()

    def test_the_bill_sums_up_the_topics_that_a_user_may_not_see(self):
        for topic in ("open", "secret-1", "secret-2"):
            self.cluster.create(topic, (1,), f"{RELAY}=true")
            until(lambda topic=topic: self.is_relayed(topic), what="the relay")
        cost = [KLAMM, "cluster", "cost", "--over", "0s", "-b", BOOTSTRAP]
        cost += ["--command-config", self.cluster.client_file("clerk")]
        with self.assertRaisesRegex(OSError, "DescribeConfigs on the cluster"):
            run(*cost)
        self.cluster.klamm("acl", "add", "--allow", "clerk", "--operation", "describe-configs", "--cluster")
        self.cluster.klamm("acl", "add", "--allow", "clerk", "--operation", "describe", "--topic", "open")
        bill = until(lambda: run(*cost), lambda it: "open" in it, what="the rights")
        self.assertCountEqual([line.split()[0] for line in bill.splitlines()[1:4]], ["(hidden)", "open", "(all)"])
        self.assertNotIn("secret", bill + run(*cost, "--json"))

    def test_the_doctor_tells_why_the_store_refuses_and_its_advice_works(self):
        self.restart_with(KEYS | {"aws_secret_access_key": "revoked"})
        self.cluster.create("clicks", (1,), f"{RELAY}=true")

        def finding():
            self.assertFalse(self.is_relayed("clicks"))
            return self.cluster.findings().get("relay-fails")

        self.assertRegex(str(until(finding, what="the doctor")), "require a restart.*403.*SignatureDoesNotMatch")
        self.restart_with(KEYS)
        until(lambda: self.is_relayed("clicks"), what="the relay")
        self.assertNotIn("relay-fails", self.cluster.findings())
        copies = {tuple(batches(zone.data / "clicks-0")) for zone in self.cluster.zones.values()}
        self.assertEqual([len(copy) for copy in copies], [self.written])

    def test_the_doctor_tells_of_objects_that_may_not_be_deleted(self):
        self.restart_with(self.cluster.keys_for("s3:PutObject", "s3:GetObject", "s3:ListBucket"))
        self.cluster.create("clicks", (1,), f"{RELAY}=true")
        until(lambda: self.is_relayed("clicks"), what="the relay")
        finding = until(lambda: self.cluster.findings().get("relay-fails"), seconds=180, what="the doctor", pause=2)
        self.assertRegex(finding["what"], "broker 1 cannot delete.*403.*AccessDenied")
        self.restart_with(KEYS)
        until(lambda: not self.cluster.store.paths(), what="an empty store")
        self.assertNotIn("relay-fails", self.cluster.findings())
