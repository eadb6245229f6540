"""systemd's watchdog and the chart's liveness probe end a frozen node, and no node that a restart would not help.

Three nodes share one volume, and each has both supervisors. Needs root.
"""

import os
import signal
import subprocess
import threading
import time
import unittest
from contextlib import ExitStack, contextmanager

from confluent_kafka import Producer

from harness.launcher import KLAMM, Process, address, clean_environment, run, scratch
from harness.namespaces import enter_namespaces, process
from harness.node_set import NodeSet
from harness.waiting import becomes, until
from sick.machines import frozen, mounted
from sick.supervisors import LIVENESS, WATCHDOG_SECONDS, Kubelet, Watchdog

# A worker counts as hung after twice the default `broker.session.timeout.ms`.
HANG_SECONDS = 18
# Each fault lasts long enough for a node to mistake it for a hang, and for both supervisors to act on that.
FAULT_SECONDS = HANG_SECONDS + max(WATCHDOG_SECONDS, LIVENESS.verdict_seconds_max()) + 5
VOLUME_MIB = 3000


class SupervisedNodes(NodeSet):
    def __init__(self, folder, volume):
        super().__init__(folder, 3, is_kafka=False, are_voters=True)
        self.volume = volume
        self.metrics = {node: address() for node in self.nodes}
        self.supervisors = {}

    def settings(self, node):
        return super().settings(node) | {
            "log.dirs": self.volume / f"data-{node}",
            "klamm.metrics.listener": self.metrics[node],
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
            "log.retention.check.interval.ms": 1000,
            "log.segment.delete.delay.ms": 100,
        }

    def start(self, nodes=None):
        for node in nodes or self.nodes:
            watchdog = Watchdog(self.folder / f"{node}.notify")
            environment = clean_environment() | watchdog.environment
            self.processes[node] = Process(self.folder / f"{node}.log", self.command(node), environment=environment)
            self.supervisors[node] = [watchdog, Kubelet(self.metrics[node])]
            for supervisor in self.supervisors[node]:
                supervisor.start()

    def kill(self, nodes=None):
        for node in nodes or list(self.supervisors):
            for supervisor in self.supervisors.pop(node):
                supervisor.is_dismissed.set()
        super().kill(nodes)

    def verdicts(self):
        """Returns why each node would have been ended, or has ended by itself."""
        found = {node: [each.verdict for each in both if each.verdict] for node, both in self.supervisors.items()}
        return {node: verdicts for node, verdicts in found.items() if verdicts} | self.ended()

    def have_started(self, node):
        return [supervisor.has_started for supervisor in self.supervisors[node]]

    def wait_until_healthy(self):
        becomes(lambda: self.klamm("cluster", "health", "--brokers", 3), "healthy\n", 300)
        for node in self.nodes:
            becomes(lambda node=node: self.have_started(node), [True, True])


def setUpModule():
    enter_namespaces()


class Supervisors(unittest.TestCase):
    def setUp(self):
        folder = scratch()
        # The volume is a loop device whose image lies on `self.device`, so freezing that stalls the device.
        self.device, self.volume = folder / "device", folder / "volume"
        self.enterContext(mounted(folder / "device.img", self.device, VOLUME_MIB + 300))
        self.enterContext(mounted(self.device / "volume.img", self.volume, VOLUME_MIB))

        self.cluster = SupervisedNodes(folder, self.volume)
        self.addCleanup(self.cluster.kill)
        for node in self.cluster.nodes:
            self.cluster.format(node)
        self.cluster.start()
        self.cluster.wait_until_healthy()

        limits = ["--config=retention.bytes=5000000", "--config=segment.bytes=5000000"]
        run(KLAMM, "topic", "create", "load", "--partitions=6", *limits, "-b", self.cluster.bootstrap)
        self.acknowledged = 0
        self.enterContext(self.writing())
        self.assert_writes_succeed()

    def tearDown(self):
        # The harness shows this only for a test that has failed.
        for node, child in self.cluster.processes.items():
            slowest = self.cluster.supervisors[node][1].slowest_liveness_seconds
            print(f"== node {node}, whose slowest liveness probe took {slowest:.1f} s\n{child.log()[-2000:]}")

    @contextmanager
    def writing(self):
        """Keeps all nodes appending, because an idle node would not notice a stalled disk."""
        is_over = threading.Event()

        def count(error, _):
            self.acknowledged += error is None

        def write():
            producer = Producer({"bootstrap.servers": self.cluster.bootstrap, "log_level": 0})
            while not is_over.wait(0.2):
                for partition in range(6):
                    producer.produce("load", bytes(1000), partition=partition, on_delivery=count)
                producer.poll(0)
            producer.purge()

        writer = threading.Thread(target=write, daemon=True)
        writer.start()
        try:
            yield
        finally:
            is_over.set()
            writer.join()

    def assert_writes_succeed(self):
        before = self.acknowledged
        until(lambda: self.acknowledged > before, seconds=300, what="an acknowledged record")

    def assert_no_node_is_ended(self, during=lambda: None):
        """Lets the current fault last for FAULT_SECONDS."""
        deadline = time.monotonic() + FAULT_SECONDS
        while time.monotonic() < deadline:
            during()
            time.sleep(1)
            self.assertEqual(self.cluster.verdicts(), {})

    def assert_recovers(self):
        self.cluster.wait_until_healthy()
        self.assert_writes_succeed()
        self.assertEqual(self.cluster.verdicts(), {})

    def test_both_end_a_frozen_node_and_spare_its_peers(self):
        self.cluster.processes[1].send_signal(signal.SIGSTOP)
        expected = [f"no notification for {WATCHDOG_SECONDS:.0f} s", "the liveness probe has failed"]
        becomes(self.cluster.verdicts, {1: expected}, 300)

        self.cluster.kill([1])
        self.cluster.start([1])
        self.assert_recovers()

    def test_neither_ends_an_overloaded_node(self):
        """The nodes share one core with a busy loop of higher priority, and with producers that never pause."""
        core = min(os.sched_getaffinity(0))
        for child in self.cluster.processes.values():
            for thread in map(int, os.listdir(f"/proc/{child.pid}/task")):
                os.sched_setaffinity(thread, {core})
                os.setpriority(os.PRIO_PROCESS, thread, 19)

        with ExitStack() as stack:
            stack.enter_context(process(["taskset", "-c", core, "sh", "-c", "while :; do :; done"]))
            settings = {"bootstrap.servers": self.cluster.bootstrap, "log_level": 0, "acks": 1}
            # One record in each request costs the nodes the most CPU time, and does not fill the volume.
            settings |= {"batch.num.messages": 1, "queue.buffering.max.messages": 1000}
            producers = [Producer(settings) for _ in range(10)]
            refusals = []

            def fill_queues():
                for producer in producers:
                    producer.poll(0)
                    try:
                        for number in range(2000):
                            producer.produce("load", b"x", partition=number % 6)
                    except BufferError as full:
                        refusals.append(full)

            self.assert_no_node_is_ended(fill_queues)
            self.assertTrue(refusals, "the nodes kept up with the producers")
            for producer in producers:
                producer.purge()
        self.assert_recovers()

    def assert_outlasts_a_stall_of(self, folder):
        # A change of the metadata makes the controller's threads write too.
        change = [KLAMM, "topic", "create", "during", "-b", self.cluster.bootstrap]
        with frozen(folder), process(change, stderr=subprocess.DEVNULL) as changing:
            self.assert_no_node_is_ended()
            self.assertNotEqual(changing.poll(), 0, "the volume did not stall")
        self.assert_recovers()

    def test_neither_ends_nodes_whose_shared_file_system_is_frozen(self):
        self.assert_outlasts_a_stall_of(self.volume)

    def test_neither_ends_nodes_whose_shared_device_stalls(self):
        self.assert_outlasts_a_stall_of(self.device)

    def test_neither_ends_a_node_during_a_long_recovery(self):
        """After a power cut, the logs end in torn batches, and the device is too slow to truncate them in time."""
        self.cluster.kill()
        for segment in self.volume.glob("*/load-*/*.log"):
            with segment.open("ab") as file:
                file.write(b"the first bytes of a batch")

        with frozen(self.device):
            self.cluster.start()
            self.assert_no_node_is_ended()
            for node in self.cluster.nodes:
                self.assertEqual(self.cluster.have_started(node), [False, False])
        self.assert_recovers()

    def test_neither_ends_a_node_whose_peers_have_failed(self):
        """One peer is dead and one is frozen, so the node has no quorum. It is also restarted in that state."""
        self.cluster.kill([2])
        frozen_peer = self.cluster.processes[3]
        for supervisor in self.cluster.supervisors.pop(3):
            supervisor.is_dismissed.set()
        self.cluster.supervisors[3] = []
        frozen_peer.send_signal(signal.SIGSTOP)
        self.assert_no_node_is_ended()

        self.cluster.kill([1])
        self.cluster.start([1])
        self.assert_no_node_is_ended()

        self.cluster.kill([3])
        self.cluster.start([2, 3])
        self.assert_recovers()
