"""The base of the tests: one broker and one worker for each class, and no connector left after a test."""

import unittest

from harness.cluster import Broker, Settings, Worker


def dead_letters(topic: str) -> Settings:
    queue = {"topic.name": topic, "topic.replication.factor": 1, "context.headers.enable": True}
    return {"errors.tolerance": "all", **{f"errors.deadletterqueue.{name}": value for name, value in queue.items()}}


class Case(unittest.TestCase):
    broker: Broker
    worker: Worker

    @classmethod
    def setUpClass(cls) -> None:
        cls.broker = Broker()
        cls.worker = Worker(cls.broker)
        cls.addClassCleanup(cls.broker.kill)
        cls.addClassCleanup(cls.worker.kill)

    def tearDown(self) -> None:
        # With --buffer, only failed tests show this.
        print(self.worker.log())
        for name in self.worker.rest("GET", ""):
            self.worker.rest("DELETE", f"/{name}")
