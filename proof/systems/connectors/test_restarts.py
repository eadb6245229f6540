"""A worker keeps its tasks while three brokers restart one by one, and their addresses are silent meanwhile."""

import socket
import time
import unittest

from harness.cluster import Broker, Worker
from harness.launcher import KLAMM, PORTS, run, scratch
from harness.waiting import until

HEARTBEAT_MS, SESSION_MS = 2000, 10000


class Node(Broker):
    def __init__(self, number, voters):
        self.number, self.voters = number, voters
        super().__init__()

    def prepare(self):
        voters = ",".join(f"{number}@127.0.0.1:{port}" for number, port in enumerate(self.voters))
        file = self.folder / "node.properties"
        file.write_text(f"""
            node.id={self.number}
            process.roles=broker,controller
            listeners=PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{self.voters[self.number]}
            controller.listener.names=CONTROLLER
            controller.quorum.voters={voters}
            log.dirs={self.folder}/data
            default.replication.factor=3
            offsets.topic.replication.factor=3
            offsets.topic.num.partitions=1
        """)
        run(KLAMM, "format", "--config", file, "--cluster-id", "MkU3OEVBNTcwNTJENDM2Qg")
        return [KLAMM, "start", "--config", str(file)]

    def is_ready(self):
        # A node listens only once it has a quorum.
        return True


class Restarts(unittest.TestCase):
    def test_a_coordinator_whose_address_is_silent_is_given_up_within_the_session(self):
        voters = [next(PORTS) for _ in range(3)]
        nodes = [Node(number, voters) for number in range(3)]
        for node in nodes:
            self.addCleanup(node.kill)

        def wait_for_health():
            until(lambda: nodes[0].tool("cluster", "health", "--brokers", 3))

        wait_for_health()
        settings = [f"heartbeat.interval.ms={HEARTBEAT_MS}", f"session.timeout.ms={SESSION_MS}"]
        settings += ["bootstrap.servers=" + ",".join(node.address for node in nodes), "value.converter=StringConverter"]
        worker, folder = Worker(nodes[0], *settings, "offset.storage.partitions=1"), scratch()
        self.addCleanup(worker.kill)
        nodes[0].tool("topic", "create", "lines")
        (folder / "in").touch()
        worker.put("in", {"connector.class": "FileStreamSource", "file": f"{folder}/in", "topic": "lines"})
        worker.put("out", {"connector.class": "FileStreamSink", "file": f"{folder}/out", "topics": "lines"})
        worker.shows("out", "RUNNING")
        for node in nodes:
            node.process.terminate()
            node.process.wait()
            # The address of a deleted pod neither answers nor refuses. It stays so for longer than a session.
            with socket.create_server(("127.0.0.1", node.port)):
                time.sleep((SESSION_MS + HEARTBEAT_MS) / 1000)
            node.start()
            wait_for_health()
            with (folder / "in").open("a") as file:
                file.write(f"{node.number}\n")
            until(lambda node=node: f"{node.number}\n" in (folder / "out").read_text())
        self.assertNotIn("stopping all connectors", (worker.folder / "log").read_text())
