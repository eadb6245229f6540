"""MySQL and MongoDB are captured: a snapshot, changes, and the changes that were made while the worker was down."""

from harness.case import Case
from harness.databases import MySql
from harness.mongo import ReplicaSet
from harness.servers import PASSWORD
from harness.waiting import becomes

# Above 2^53, so a detour through a float would change it.
LARGE = 2**53 + 1


class Capture(Case):
    def changes(self, topic, key):
        """Returns the operation, the key and the row after the change for each event."""
        events = self.broker.events(topic)
        return [(event["op"], (event["after"] or event["before"])[key], event["after"]) for event in events]

    def test_mysql(self):
        database = MySql("--skip-performance-schema")
        self.addCleanup(database.kill)
        database.sql("CREATE TABLE stock (id int PRIMARY KEY, n bigint); INSERT INTO stock VALUES (1, 10)")
        login = {"hostname": "127.0.0.1", "port": database.port, "user": "test", "password": PASSWORD}
        source = {"connector.class": "mysql-source", "topic.prefix": "sql", "table.include.list": "test.stock"}
        self.worker.put("mysql", source, {f"database.{name}": value for name, value in login.items()})
        expected = [("r", 1, {"id": 1, "n": 10})]
        becomes(lambda: self.changes("sql.test.stock", "id"), expected)

        database.sql(f"""INSERT INTO stock VALUES (2, 20); UPDATE stock SET n = {LARGE} WHERE id = 1;
            BEGIN; INSERT INTO stock VALUES (9, 9); ROLLBACK""")
        expected += [("c", 2, {"id": 2, "n": 20}), ("u", 1, {"id": 1, "n": LARGE})]
        becomes(lambda: self.changes("sql.test.stock", "id"), expected)

        self.worker.stop()
        database.sql("""DELETE FROM stock WHERE id = 2; ALTER TABLE stock ADD note varchar(9);
            INSERT INTO stock VALUES (3, 30, 'é😀')""")
        self.worker.start()
        expected += [("d", 2, None), ("c", 3, {"id": 3, "n": 30, "note": "é😀"})]
        becomes(lambda: self.changes("sql.test.stock", "id"), expected)

    def test_mongodb(self):
        mongo = ReplicaSet(has_logins=True)
        self.addCleanup(mongo.kill)
        stock = mongo.client.shop.stock
        stock.insert_one({"_id": 1, "n": 10})
        source = {"connector.class": "mongodb-source", "topic.prefix": "docs", "database.include.list": "shop"}
        self.worker.put("mongodb", source, {"mongodb.connection.string": mongo.url})
        expected = [("r", 1, {"_id": 1, "n": 10})]
        becomes(lambda: self.changes("docs.shop.stock", "_id"), expected)

        stock.insert_one({"_id": 2, "n": 20})
        stock.update_one({"_id": 1}, {"$set": {"n": LARGE}})
        expected += [("c", 2, {"_id": 2, "n": 20}), ("u", 1, {"_id": 1, "n": LARGE})]
        becomes(lambda: self.changes("docs.shop.stock", "_id"), expected)

        self.worker.stop()
        stock.delete_one({"_id": 2})
        stock.insert_one({"_id": 3, "note": "é😀"})
        self.worker.start()
        expected += [("d", 2, None), ("c", 3, {"_id": 3, "note": "é😀"})]
        becomes(lambda: self.changes("docs.shop.stock", "_id"), expected)
