"""Change capture continues at the offsets of the last release, and that release continues at today's."""

import os
import unittest

from harness.cluster import Broker, Worker
from harness.databases import MySql, Postgres18
from harness.launcher import KLAMM
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD
from harness.waiting import becomes, until
from upgrade import ROLLS_BACK

EARLIER = os.path.abspath(os.environ["KLAMM_EARLIER"])


class Earlier(Worker):
    def prepare(self):
        return [EARLIER, *super().prepare()[1:]]


class Capture(unittest.TestCase):
    def test_each_change_comes_once_after_an_upgrade_and_after_the_way_back(self):
        def insert(key):
            for database in [postgres, mysql]:
                database.sql(f"INSERT INTO t VALUES ({key})")
            mongo.client.test.t.insert_one({"_id": key, "id": key})

        def events():
            found = [broker.events(topic) for topic in ["pg.public.t", "my.test.t", "mongo.test.t"]]
            return [[(event["op"], event["after"]["id"]) for event in of_topic] for of_topic in found]

        def check(last):
            becomes(events, [[("r", 0), *(("c", key) for key in range(1, last + 1))]] * 3)

        broker, postgres, mysql, mongo = Broker(), Postgres18(), MySql("--skip-performance-schema"), ReplicaSet()
        worker = Earlier(broker, "exactly.once.source.support=enabled")
        for server in [broker, postgres, mysql, mongo, worker]:
            self.addCleanup(server.kill)
        for database in [postgres, mysql]:
            database.sql("CREATE TABLE t (id int PRIMARY KEY)")
        insert(0)
        login = {"database.hostname": "127.0.0.1", "database.user": "test", "database.password": PASSWORD}
        sources = {
            "pg": {"connector.class": "postgres-source", "database.port": postgres.port, "database.dbname": "test"},
            "my": {"connector.class": "mysql-source", "database.port": mysql.port, "database.include.list": "test"},
            "mongo": {"connector.class": "mongodb-source", "mongodb.connection.string": mongo.url},
        }
        for name, settings in sources.items():
            worker.put(name, settings, {"topic.prefix": name}, {} if name == "mongo" else login)
        check(0)
        insert(1)
        check(1)
        for step, binary in enumerate([KLAMM, EARLIER, KLAMM] if ROLLS_BACK else [KLAMM], start=1):
            worker.stop()
            insert(2 * step)
            worker.command[0] = binary
            worker.start()
            insert(2 * step + 1)
            check(2 * step + 1)
            status = until(lambda: str(worker.rest("GET", "?expand=status")), lambda it: it.count("RUNNING") == 6)
            self.assertNotIn("gap", status)
