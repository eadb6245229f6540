"""A backup beside rights, transactions, schemas, a key, erasure and a cluster that has lost its disks."""

import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from backup.records import values, write
from harness.launcher import KLAMM, address
from harness.nodes import AUTHORIZER, Case, rest
from harness.waiting import until

ONCE = "klamm backup --to backup --once"
RESTORE = "klamm restore --from backup --execute"


class Verdicts(Case):
    def start(self, name, more=None):
        self.environment["KLAMM_BOOTSTRAP"] = broker = self.klamm(name, more or {})
        return broker

    def stored_bytes(self):
        """A running backup deletes files while they are read, and `until` then tries again."""
        return b"".join(file.read_bytes() for file in (self.folder / "backup").rglob("*") if file.is_file())

    def test_a_topic_that_the_user_may_not_see_is_named(self):
        rights = AUTHORIZER | {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
        self.start("node", rights)
        self.sh("klamm topic create seen; klamm topic create hidden")
        self.sh("klamm acl add --deny ANONYMOUS --operation all --topic hidden")
        said = until(lambda: self.sh(f"{ONCE} 2>&1", None), lambda said: "topic hidden is not backed up" in said)
        self.sh("klamm backup status", 1)
        self.sh(f"{ONCE} {re.search(r'add (--exclude hidden)', said)[1]}; {ONCE}; klamm backup status")

    def test_a_narrower_policy_asks_and_is_then_stored(self):
        self.start("node")
        self.sh(f"klamm topic create a; klamm topic create b; {ONCE} --retention forever")
        status, shown = self.at_terminal(f"{ONCE} --retention 1d --topic a", "[y/N]", "n\n")
        self.assertTrue(status == 1 and "from forever" in shown and "expire: b" in shown, shown)
        self.assertIn("2 topics", self.sh(ONCE))
        self.sh(f"{ONCE} --topic a")
        self.assertIn("1 topic,", self.sh(ONCE))
        self.assertIn("2 topics", self.sh(f"{ONCE} --all-topics"))

    def test_a_location_that_has_vanished_is_not_begun_again(self):
        self.start("node")
        self.sh(f"klamm topic create a; {ONCE} --retention forever; mv backup away")
        self.assertIn("held restore point 1", self.sh(f"{ONCE} 2>&1", 1))
        self.assertIn("still mounted", self.sh("klamm backup status", 1))
        self.sh(f"rmdir backup; mv away backup; {ONCE}; klamm backup status; rm -r backup; {ONCE} --anew")
        self.assertIn("Removed", self.sh("klamm backup retire backup"))

    def test_damage_fails_the_backup_until_it_is_made_anew(self):
        broker = self.start("node")
        self.sh("klamm topic create a --partitions 1")
        write(broker, "a", ["record"])
        self.sh(f"{ONCE}; {ONCE}")
        (pack,) = (self.folder / "backup").rglob("*.batches")
        pack.write_bytes(pack.read_bytes().replace(b"record", b"recant"))
        self.sh("klamm backup drill --from backup", 1)
        self.assertIn("--anew", self.sh(f"{ONCE} 2>&1", 1))
        self.sh("klamm backup status", 1)
        self.sh(f"{ONCE} --anew; {ONCE}; klamm backup status")
        max((self.folder / "backup/manifests").iterdir()).unlink()
        self.assertIn("--anew", self.sh(f"{ONCE} 2>&1", 1))
        self.sh(f"{ONCE} --anew; {ONCE}; klamm backup drill --from backup")

    def test_a_wrong_clock_shows_in_the_status(self):
        self.start("node")
        self.sh(f"klamm topic create a; {ONCE}")
        self.sh(f"faketime -f +2h {ONCE}", 1)
        self.assertIn("ahead of the controller", self.sh("klamm backup status", 1))

    def test_a_second_restore_revives_no_right(self):
        rights = AUTHORIZER | {"super.users": "User:ANONYMOUS"}
        self.start("old", rights)
        grant = "--allow bob --operation read --topic pay"
        self.sh(f"klamm topic create pay; klamm acl add {grant}")
        until(lambda: "bob" in self.sh("klamm acl list"), what="the ACL")
        self.sh(ONCE)
        self.start("new", rights)
        self.sh(f"{RESTORE}; klamm acl remove {grant} --execute")
        until(lambda: "bob" not in self.sh("klamm acl list"), what="the revocation")
        self.assertIn("--old-rights", self.sh(f"{RESTORE} 2>&1; {RESTORE} --topic pay=copy"))
        self.assertNotIn("bob", self.sh("klamm acl list"))

    def test_a_cluster_that_has_lost_its_disks_does_not_hide_its_backup(self):
        broker, cluster = address(), self.sh("klamm random-uuid").strip()
        self.environment["KLAMM_BOOTSTRAP"] = broker
        file = self.node_file("node", 1, broker, [address()], AUTHORIZER)

        def start():
            node = self.start_node(file, cluster)
            until(lambda: self.sh("klamm cluster health", None) == "healthy\n", what="the node")
            return node

        node = start()
        self.sh("klamm topic create t --partitions 1; klamm acl add --allow shop --operation read --topic t")
        write(broker, "t", ["a"])
        self.sh(ONCE)
        node.end()
        shutil.rmtree(self.folder / "node-data")
        start()
        for _ in range(2):
            self.assertIn("lost all its topics", self.sh(f"{ONCE} --retention 1ms", 1))
        self.sh(f"{RESTORE} {re.search(r'(--point [0-9]+) restores them', self.sh(RESTORE, 1))[1]}")
        self.assertEqual(values(broker, "t"), ["a"])
        self.assertIn("shop", self.sh("klamm acl list"))

    def test_no_restore_has_half_a_transaction(self):
        source, is_done = self.start("source"), threading.Event()
        self.sh("klamm topic create debit --partitions 1; klamm topic create credit --partitions 1")

        def transfer(name):
            producer = Producer({"bootstrap.servers": source, "transactional.id": name, "linger.ms": 0})
            producer.init_transactions(90)
            count = 0
            while not is_done.is_set():
                producer.begin_transaction()
                for topic in ["debit", "credit"]:
                    producer.produce(topic, f"{name} {count}")
                producer.commit_transaction(90)
                count += 1

        with ThreadPoolExecutor(6) as pool:
            producers = [pool.submit(transfer, f"bank-{number}") for number in range(6)]
            try:
                until(lambda: len(set(re.findall("bank-.", self.sh("klamm transaction list")))) == 6, what="producers")
                said = [self.sh(ONCE) for _ in range(6)]
            finally:
                is_done.set()
            [producer.result() for producer in producers]
        points = [re.search(r"restore point (\d+) of (\S+):", text).groups() for text in said]
        target, counts = self.start("target"), []
        moments = [f"--point {number}" for number, _ in points] + [f"--at {time}" for _, time in points[2:4]]
        for turn, moment in enumerate(moments):
            self.sh(f"{RESTORE} {moment} --topic debit=d{turn} --topic credit=c{turn}")
            debits = values(target, f"d{turn}")
            self.assertEqual(set(debits), set(values(target, f"c{turn}")), moment)
            counts.append(len(debits))
        self.assertGreater(counts[5], counts[0])

    def test_an_encrypted_backup_shows_nothing_and_needs_its_key(self):
        broker = self.start("node")
        self.sh("klamm topic create t --partitions 1; openssl rand -base64 32 >key; openssl rand -base64 32 >other")
        write(broker, "t", ["the secret value"])
        self.sh(f"{ONCE} --key-file key")
        self.assertNotIn(b"the secret value", self.stored_bytes())
        for command in [ONCE, RESTORE, "klamm backup verify --from backup"]:
            self.assertIn("add --key-file", self.sh(command, 1))
            self.assertIn("a different key", self.sh(f"{command} --key-file other", 1))
        self.assertIn(
            "not encrypted", self.sh("klamm backup --to plain --once; klamm backup --to plain --once --key-file key", 1)
        )
        self.sh(f"klamm backup verify --from backup --key-file key; {RESTORE} --topic t=copy --key-file key")
        self.assertEqual(values(broker, "copy"), ["the secret value"])
        drill = "mkdir -p scratch; TMPDIR=scratch klamm backup drill --from backup --key-file key"
        self.assertIn("Read back 1 record", self.sh(drill))
        (file,) = self.folder.glob("backup/**/*.batches")
        file.write_bytes(file.read_bytes()[::-1])
        self.assertIn("was modified", self.sh(drill, 1))
        self.assertEqual(list((self.folder / "scratch").iterdir()), [])

    def test_erased_records_leave_and_their_neighbours_stay(self):
        broker = self.start("node")
        self.sh("for topic in deleted cut kept; do klamm topic create $topic --partitions 1; done")
        for topic, value in [("deleted", "ERASED-1"), ("cut", "ERASED-2"), ("cut", "stays"), ("kept", "stays too")]:
            write(broker, topic, [value])
        self.sh(ONCE)
        self.sh("klamm topic delete deleted; klamm topic delete-records cut --before 1 --execute")
        backup = self.spawn("backup", KLAMM, "backup", "--to", "backup", "--interval", "100ms", "--retention", "1s")
        until(lambda: b"ERASED" not in self.stored_bytes(), what="the erasure")
        backup.end()
        self.sh(f"klamm backup verify --from backup; {RESTORE} --topic cut=cut2 --topic kept=kept2")
        self.assertEqual([values(broker, "cut2"), values(broker, "kept2")], [["stays"], ["stays too"]])

    def test_schema_ids_are_restored_imported_or_refused(self):
        def register(registry, subject, kind):
            return rest(f"{registry}/subjects/{subject}/versions", "POST", {"schema": f'"{kind}"'})["id"]

        source = self.start("source")
        registry = self.registry(source)
        self.sh("klamm topic create pay; klamm topic create other")
        self.assertEqual([register(registry, "other-value", "int"), register(registry, "pay-value", "long")], [1, 2])
        self.sh(f"{ONCE} --topic pay --topic other; {RESTORE} --topic pay=beside")

        empty = self.start("empty")
        self.assertRegex(self.sh(f"{RESTORE} --topic pay"), r"_schemas +_schemas")
        self.assertEqual(rest(f"{self.registry(empty)}/schemas/ids/2")["schema"], '"long"')

        registry = self.registry(self.start("used"))
        register(registry, "refunds-value", "string")
        self.assertIn("--registry URL", self.sh(f"{RESTORE} --topic pay", 1))
        self.sh(f"{RESTORE} --topic pay --registry {registry}")
        self.assertEqual(rest(f"{registry}/schemas/ids/2")["schema"], '"long"')
        self.assertIn("would be misread", self.sh(f"{RESTORE} --topic other --registry {registry}", 1))
        self.sh(f"{RESTORE} --topic other --no-schemas")
