"""Single topics on one node: times, names, damage, retention, two writers, lost records and the tier."""

import re
import shutil
import time

from backup.records import batches, read, values, write
from harness.launcher import KLAMM
from harness.nodes import Case
from harness.waiting import until

ONCE = "klamm backup --to backup --once"
RESTORE = "klamm restore --from backup --execute"
TIER = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": 100,
    "klamm.remote.store": "folder",
    "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
    "rlmm.config.remote.log.metadata.topic.min.isr": 1,
}


def moment():
    """Returns a time between the records before it and those after it."""
    time.sleep(0.01)
    now = int(time.time() * 1000)
    time.sleep(0.01)
    return now


class Topics(Case):
    def setUp(self):
        super().setUp()
        (self.folder / "tier").mkdir()
        self.start("node", TIER | {"klamm.remote.folder": self.folder / "tier"})
        self.sh("klamm topic create t --partitions 1")
        write(self.broker, "t", ["a", "b"])

    def start(self, name, more):
        self.environment["KLAMM_BOOTSTRAP"] = self.broker = self.klamm(name, more)

    def point(self, options=""):
        return int(re.search(r"restore point (\d+)", self.sh(f"{ONCE} {options}"))[1])

    def restored(self, name, options=""):
        self.sh(f"{RESTORE} --topic t={name} {options}")
        return values(self.broker, name)

    def objects(self):
        return sorted((self.folder / "backup").rglob("*.batches"))

    def test_a_time_between_two_points(self):
        self.sh("klamm topic create empty --partitions 1")
        self.point()
        write(self.broker, "t", ["c"])
        at = moment()
        self.sh("klamm topic create later --partitions 1")
        for topic in ["t", "empty", "later"]:
            write(self.broker, topic, ["d"])
        self.point()
        self.start("other", {})
        said = self.sh(f"{RESTORE} --at {at}")
        self.assertEqual(values(self.broker, "t"), ["a", "b", "c"])
        self.assertRegex(said, r"empty +empty")
        self.assertEqual(values(self.broker, "empty"), [])
        self.assertNotRegex(said, r"later +later")
        self.assertIn("come from restore point", said)

    def test_a_new_name_and_no_overwriting(self):
        self.point()
        self.assertRegex(self.sh(RESTORE, 1), r"(?s)\nt +t [^\n]* blocked\n.*never overwritten")
        self.assertIn("twice", self.sh(f"{RESTORE} --topic t=x --topic t=y", 2))
        self.restored("copy")
        self.assertEqual(read(self.broker, "copy"), read(self.broker, "t"))
        write(self.broker, "copy", ["new"])
        self.assertEqual(self.restored("copy"), ["a", "b", "new"])

    def test_a_user_with_a_new_password_does_not_get_the_old_one_back(self):
        self.sh("klamm user create shop --password old")
        self.point()
        self.start("other", {})
        self.sh("klamm user create shop --password new --mechanism SCRAM-SHA-512")
        self.assertIn("user shop exists", self.sh(RESTORE))
        users = self.sh("klamm user list")
        self.assertEqual(("SHA-512" in users, "SHA-256" in users), (True, False), users)

    def test_damaged_and_missing_objects_are_named(self):
        self.point()
        files = [it for it in (self.folder / "backup").rglob("*.*") if it.is_file()]
        self.assertEqual(len(files), 3, "batches, a catalog and a manifest")
        for file in files:
            whole, name = file.read_bytes(), str(file.relative_to(self.folder / "backup"))
            for content in [whole[:-9] + bytes([whole[-9] ^ 1]) + whole[-8:], whole[:-1], None]:
                file.write_bytes(content) if content else file.unlink()
                self.assertIn(name, self.sh("klamm backup verify --from backup", 1))
                self.assertIn(name, self.sh(f"{RESTORE} --topic t=copy", 1))
            file.write_bytes(whole)
        self.assertEqual(self.restored("copy"), ["a", "b"])
        self.objects()[0].unlink()
        self.point("--anew")
        self.assertEqual(self.restored("anew"), ["a", "b"])

    def test_an_object_of_many_requests_is_cut_at_a_time_and_refused_as_a_whole(self):
        early, late = [[f"{it:05000}" for it in numbers] for numbers in (range(200), range(200, 400))]
        write(self.broker, "t", early, {"batch.num.messages": 7})
        at = moment()
        write(self.broker, "t", late, {"batch.num.messages": 7})
        self.point()
        (file,) = self.objects()
        whole, last = file.read_bytes(), batches(self.folder / "node1-data/t-0")[-1]
        # No CRC of a batch covers its offset.
        file.write_bytes(whole.removesuffix(last) + last[:5] + b"\1" + last[6:])
        self.assertIn(str(file.relative_to(self.folder / "backup")), self.sh(f"{RESTORE} --topic t=copy", 1))
        self.assertEqual(batches(self.folder / "node1-data/copy-0"), [])
        file.write_bytes(whole)
        self.assertTrue(self.restored("copy") == ["a", "b", *early, *late])
        self.assertTrue(self.restored("cut", f"--at {at}") == ["a", "b", *early])

    def test_retention_deletes_only_objects_that_no_kept_point_needs(self):
        first, (oldest,) = self.point(), self.objects()
        write(self.broker, "t", ["c"])
        self.point()
        self.sh("klamm topic delete-records t --before 2 --execute")
        # So many rounds merge their catalogs.
        for value in "defghijklm":
            write(self.broker, "t", [value])
            self.point("--retention 1h")
        self.assertEqual(self.restored("early", f"--point {first} --no-groups"), ["a", "b"])
        self.sh("klamm topic delete early")
        self.point("--retention 1ms")
        self.assertFalse(oldest.exists())
        self.assertIn("there is no", self.sh(f"{RESTORE} --topic t=gone --point {first}", 1))
        self.sh("klamm backup verify --from backup")
        self.assertEqual(self.restored("late"), list("cdefghijklm"))
        self.assertEqual(read(self.broker, "late"), read(self.broker, "t"))

    def test_one_of_two_writers_stops(self):
        self.point()
        command = [KLAMM, "backup", "--to", "backup", "--interval", "20ms", "--retention", "1s"]
        writers, written = [self.spawn("writers", *command) for _ in range(2)], ["a", "b"]

        def has_one_stopped():
            written.append(str(len(written)))
            write(self.broker, "t", written[-1:])
            return any(it.poll() is not None for it in writers)

        until(has_one_stopped, what="a writer to stop")
        has_one_stopped()
        self.assertEqual({it.poll() for it in writers}, {None, 1})
        self.assertIn("another backup is writing", (self.folder / "writers.log").read_text())
        for writer in writers:
            writer.kill()
            writer.wait()
        self.sh(f"{ONCE}; klamm backup verify --from backup")
        self.assertEqual(self.restored("copy"), written)

    def test_a_topic_that_is_made_again(self):
        first = self.point()
        self.sh("klamm topic delete t; klamm topic create t --partitions 1")
        write(self.broker, "t", ["x", "y", "z"])
        self.point()
        self.assertIn("deleted and recreated", self.sh("klamm backup list --from backup"))
        self.assertEqual(self.restored("new"), ["x", "y", "z"])
        self.assertEqual(self.restored("old", f"--point {first}"), ["a", "b"])

    def test_a_partition_that_loses_records(self):
        def restart(change):
            self.nodes[0].terminate()
            self.nodes[0].wait()
            change()
            self.nodes = [self.spawn("node1", KLAMM, "start", "--config", "node1.properties")]
            until(lambda: self.sh("klamm cluster health", None) == "healthy\n", what="the node")

        data, kept = self.folder / "node1-data", self.folder / "kept"
        restart(lambda: shutil.copytree(data, kept))
        write(self.broker, "t", ["lost"])
        first = self.point()
        restart(lambda: (shutil.rmtree(data), kept.rename(data)))
        write(self.broker, "t", ["x", "y"])
        self.point()
        self.assertIn("truncated", self.sh("klamm backup list --from backup"))
        self.assertEqual(self.restored("new"), ["a", "b", "x", "y"])
        self.assertEqual(self.restored("old", f"--point {first}"), ["a", "b", "lost"])

    def test_a_topic_comes_back_from_its_tier_alone(self):
        self.sh("klamm topic create ti --config remote.storage.enable=true --config segment.bytes=1MiB")
        write(self.broker, "ti", [f"{it:0500}" for it in range(3500)], {"batch.num.messages": 100})
        records = read(self.broker, "ti")
        bases = sorted(int(it.stem) for it in (self.folder / "node1-data/ti-0").glob("*.log"))
        self.assertGreater(len(bases), 2)
        plan = "klamm restore --from tier --topic ti=copy"
        until(lambda: re.search(r"copy +ti +1 +(2\.[5-9]|3)", self.sh(plan, None)), what="the uploads")
        self.nodes[0].kill()
        self.start("other", {})
        self.sh("klamm restore --from tier --execute")
        self.assertTrue(read(self.broker, "ti") == records[: bases[-1]])

    def test_unusable_settings_of_the_store_are_refused(self):
        file = self.file("store", {"aws_endpoint": "none"})
        self.assertIn("no klamm.remote", self.sh(f"{ONCE} --store-config {file}", 2))
        login = f"--store endpoint=http://{self.broker} --store access.key.id=tést --store secret.access.key=secret"
        self.assertIn("outside ASCII", self.sh(f"klamm backup --to s3://bucket --once {login}", 1))
