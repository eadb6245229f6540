"""Alerts about disks that fill up or fail, and about damaged logs."""

import fcntl
import os
import struct
from pathlib import Path

from alerts.case import Case, provokes
from harness.launcher import KLAMM, address
from queues.case import Clock
from sick.machines import mounted

# The ioctl with which ext4 fails all further I/O, as it does when its device is gone.
EXT4_IOC_SHUTDOWN = 0x8004587D
WITHOUT_FLUSH = struct.pack("I", 2)


class Disks(Case):
    def new_disk(self, name):
        disk = self.folder / name
        self.enterContext(mounted(disk.with_suffix(".img"), disk, 200))
        return disk

    @provokes(
        KlammDiskAlmostFull="disk-nearly-full",
        KlammDiskSick="node-sick",
        KlammNodeGivesWay="node-sick",
        KlammReplicasResting="node-sick",
    )
    def test_a_disk_fills_up(self):
        # No node uses the machine's own volume, which may be nearly full already.
        self.own_settings = {node: {"log.dirs": self.new_disk(f"disk{node}") / "data"} for node in [1, 2, 3]}
        self.start(count=3)
        self.sh("klamm topic create orders --replication-factor 3")
        self.keep_writing("orders", bytes(10_000))
        self.watch()
        with self.cause_of():
            self.assertIn("No space left", self.sh("dd if=/dev/zero of=disk3/filler bs=4k", 1))

    @provokes(KlammLogDirectoryOffline="disk-offline")
    def test_a_disk_fails(self):
        disk = self.new_disk("disk")
        self.start({"log.dirs": f"node-data,{disk}/data"})
        self.sh("klamm topic create orders --partitions 4")
        self.keep_writing("orders")
        self.watch()
        with self.cause_of():
            descriptor = os.open(disk, os.O_RDONLY)
            fcntl.ioctl(descriptor, EXT4_IOC_SHUTDOWN, WITHOUT_FLUSH)
            os.close(descriptor)


class Damage(Case):
    def fill(self, topic, replicas):
        """Creates a topic with several segments on these brokers."""
        self.sh(f"klamm topic create {topic} --replica-assignment {replicas} --config segment.bytes=1048576")
        self.sh(f"seq -f %01000.0f 3000 | klamm produce {topic}")

    def damage(self, topic):
        """Overwrites bytes in the first segment of broker 1."""
        with Path(self.folder, f"node1-data/{topic}-0/{0:020}.log").open("r+b") as segment:
            segment.seek(100_000)
            segment.write(b"damage")
            os.fsync(segment.fileno())

    @provokes(KlammDamageFound=None, KlammOffsetsLost="offsets-lost", KlammReplicasSuspect="replicas-suspect")
    def test_a_scrub_finds_damage(self):
        self.start(count=3)
        self.fill("single", "1")
        self.fill("double", "1:3")
        self.watch()
        with self.cause_of("KlammDamageFound", "KlammOffsetsLost"):
            self.damage("single")
            self.sh("klamm cluster scrub --broker 1", None)

        # The repair has to wait for the only intact replica.
        with self.cause_of("KlammReplicasSuspect"):
            self.stop(self.nodes[2])
            self.damage("double")
            self.spawn("scrub", KLAMM, "cluster", "scrub", "--broker=1")

    @provokes(KlammCoordinatorUnloadable="coordinator-unloadable")
    def test_a_coordinator_cannot_replay_a_record(self):
        self.start({"offsets.topic.num.partitions": 1})
        self.sh("klamm topic create orders; klamm group reset-offsets billing --topic orders --to-earliest -x")
        self.watch()
        with self.cause_of():
            # Only this client id may write to an internal topic. The key is too short for a record's type.
            self.sh("echo y | klamm produce __consumer_offsets --key x --property client.id=__admin_client")
            self.restart(1)

    @provokes(KlammScrubOverdue="scrub-overdue")
    def test_the_scrub_is_too_slow_for_the_logs(self):
        clock, broker = Clock(self.folder / "clock"), self.use(address())
        file = self.node_file("node1", 1, broker, [address()], {"klamm.scrub.bytes.per.second": 1})
        self.sh(f"klamm format --config {file} --cluster-id=$(klamm random-uuid)")
        self.spawn("node", *clock.wrapper, KLAMM, "start", "--config", file).wait_for("is ready")
        self.fill("orders", "1")
        self.sh("klamm config set --topic orders retention.ms=-1")
        self.watch()
        with self.cause_of():
            clock.shift("+15d")
