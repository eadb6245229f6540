"""Three nodes of an earlier release, upgraded and rolled back as docs/guides/operate/upgrades.md says."""

import os
import shutil
import subprocess

import manual
import pytest
from confluent_kafka import Consumer, TopicPartition
from load import PARTITIONS, Load, read, round_trip
from machines import configure, placed
from programs import artifact, run, until

PORTS = {1: 23810, 2: 23820, 3: 23830}
BROKERS = ",".join(f"127.0.0.1:{port}" for port in PORTS.values())
CLIENT = {"bootstrap.servers": BROKERS}


def format_nodes(klamm, folder):
    cluster, *directories = (run(klamm, "random-uuid").strip() for _ in range(4))
    voters = ",".join(f"{node}@127.0.0.1:{PORTS[node] + 1}:{directories[node - 1]}" for node in PORTS)
    for node, port in PORTS.items():
        (folder / f"{node}.properties").write_text(f"""
            process.roles=broker,controller
            node.id={node}
            listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}
            controller.listener.names=CONTROLLER
            controller.quorum.bootstrap.servers={",".join(f"127.0.0.1:{it + 1}" for it in PORTS.values())}
            log.dirs={folder}/{node}
            log.segment.bytes=1048576
            default.replication.factor=3
            min.insync.replicas=2
            offsets.topic.num.partitions=3
            group.initial.rebalance.delay.ms=0
        """)
        first = ["--cluster-id", cluster, "--initial-controllers", voters]
        run(klamm, "format", "--config", folder / f"{node}.properties", *first)


class Nodes:
    def __init__(self, klamm, folder):
        self.klamm, self.folder, self.processes = klamm, folder, {}

    def start(self, binary, *nodes):
        for node in nodes:
            self.processes[node] = subprocess.Popen([binary, "start", "--config", self.folder / f"{node}.properties"])
        until("a healthy cluster", lambda: self.ask("cluster", "health", "--brokers", 3))

    def stop(self, node):
        self.processes[node].terminate()
        assert self.processes[node].wait(120) == 0

    def ask(self, *arguments):
        return run(self.klamm, *arguments, "-b", BROKERS)


@pytest.fixture
def earlier():
    return os.environ["KLAMM_EARLIER"]


@pytest.fixture
def nodes(klamm, earlier, tmp_path):
    """Three running nodes of the earlier release."""
    nodes = Nodes(klamm, tmp_path)
    format_nodes(earlier, tmp_path)
    try:
        nodes.start(earlier, *PORTS)
        yield nodes
    finally:
        for process in nodes.processes.values():
            process.kill()
            process.wait()


def test_three_nodes_are_upgraded_and_rolled_back(nodes, klamm, earlier):
    nodes.ask("topic", "create", "load", "--partitions", PARTITIONS)
    group, topics = Consumer(CLIENT | {"group.id": "kept"}), set()
    with Load(CLIENT, "load") as load:
        for step, (binary, node) in enumerate((it, node) for it in [klamm, earlier] for node in PORTS):
            # Each mixture of versions stores metadata and offsets that the next one has to read.
            topics.add(f"step-{step}")
            nodes.ask("topic", "create", f"step-{step}")
            group.commit(offsets=[TopicPartition("load", 0, step + 1)], asynchronous=False)
            nodes.stop(node)
            load.goes_on()
            nodes.start(binary, node)
            load.goes_on()
            assert group.committed([TopicPartition("load", 0)], 60)[0].offset == step + 1
            assert topics <= set(nodes.ask("topic", "list").split())
    group.close()
    round_trip(CLIENT)


def test_a_stopped_cluster_is_upgraded(nodes, klamm, earlier):
    run(earlier, "topic", "create", "load", "--partitions", PARTITIONS, "-b", BROKERS)
    with Load(CLIENT, "load") as load:
        load.goes_on()
    records = read(CLIENT, "load", PARTITIONS)
    group = Consumer(CLIENT | {"group.id": "kept"})
    group.commit(offsets=[TopicPartition("load", 0, 1)], asynchronous=False)

    for process in nodes.processes.values():
        process.terminate()
    assert [process.wait(120) for process in nodes.processes.values()] == [0, 0, 0]
    nodes.start(klamm, *PORTS)

    assert read(CLIENT, "load", PARTITIONS) == records
    assert group.committed([TopicPartition("load", 0)], 60)[0].offset == 1
    group.close()
    round_trip(CLIENT)


def earlier_package(earlier, folder):
    """Returns this code's .deb with the earlier binary in it."""
    root = folder / "root"
    run("dpkg-deb", "--raw-extract", artifact("deb"), root)
    shutil.copyfile(earlier, root / "usr/bin/klamm")
    run("strip", root / "usr/bin/klamm")
    run("dpkg-deb", "-Znone", "--build", root, folder / artifact("deb").name)
    return folder / artifact("deb").name


def test_the_manuals_packages_are_upgraded_and_rolled_back(machines, blocks, engine, klamm, earlier, tmp_path):
    nodes, package = machines(3), earlier_package(earlier, tmp_path)
    check, upgrade, roll_back = (placed(block, nodes) for block in blocks)
    for node in nodes:
        node("mkdir old")
        engine.podman("cp", package, f"{node.name}:/srv/old")
        node("dpkg --install old/*.deb")
    ids = configure(nodes)
    for node in nodes:
        node(ids + manual.blocks("guides/install/install.md")[-1])
    brokers = ",".join(f"{node.address}:9092" for node in nodes)
    until("a healthy cluster", lambda: run(klamm, "cluster", "health", "--brokers", 3, "-b", brokers))
    run(klamm, "topic", "create", "load", "--partitions", PARTITIONS, "-b", brokers)
    running = "sudo -u klamm /proc/$(systemctl show klamm --value --property MainPID)/exe --version"
    with Load({"bootstrap.servers": brokers}, "load") as load:
        for block, binary in [(upgrade, klamm), (roll_back, earlier)]:
            for node in nodes:
                node(check + block)
                assert node(running) == run(binary, "--version")
                load.goes_on()


def test_the_load_notices_writes_that_only_pause(nodes, earlier):
    nodes.ask("topic", "create", "load", "--partitions", PARTITIONS, "--config", "min.insync.replicas=3")
    with pytest.raises(AssertionError, match="Not enough in-sync replicas"), Load(CLIENT, "load") as load:
        # A write that is appended before the ISR shrinks waits instead, and holds up the refusals behind it.
        with load.held():
            nodes.stop(1)
        until("a refused write", lambda: load.failures, 10)
        nodes.start(earlier, 1)
