"""Changes that have no events, and that only a snapshot brings: those of foreign keys, and of tables without a key."""

from copies.test_copy import CopyCase
from harness.databases import MariaDbWithLog, MySql
from harness.servers import Postgres
from harness.waiting import until


class Cascades(CopyCase):
    def follow_cascades(self, source):
        source.sql("""CREATE TABLE teams (id int PRIMARY KEY); INSERT INTO teams VALUES (1), (2);
            CREATE TABLE users (id int PRIMARY KEY, team int, name text,
                FOREIGN KEY (team) REFERENCES teams (id) ON DELETE CASCADE);
            INSERT INTO users VALUES (1, 1, 'a'), (2, 2, 'b'), (3, 2, 'c'), (4, 2, 'd')""")
        self.start(source, self.started(Postgres()), "--exclude-tables=test.teams")
        self.become_equal("teams")

        source.sql("""CREATE TABLE posts (id int PRIMARY KEY, author int,
                CONSTRAINT written FOREIGN KEY (author) REFERENCES users (id) ON DELETE SET NULL ON UPDATE CASCADE);
            INSERT INTO posts VALUES (1, 1), (2, 2), (3, 3), (4, 4); UPDATE users SET name = 'harmless'""")
        self.become_equal("teams")
        self.copy.becomes_current()
        self.assertEqual(self.copy.status()["warnings"], [])
        self.assertNotIn("r", [event["op"] for event in self.dev.events("copy-shop.test.posts")])

        for statement in ["UPDATE users SET id = 20 WHERE id = 2", "DELETE FROM teams WHERE id = 1"]:
            source.sql(statement)
            self.become_equal("teams")
            self.copy.becomes_current()

        # By the time that the delete is read, the server shows the key with another parent, or not at all.
        for statements in [
            "DELETE FROM users WHERE id = 3; RENAME TABLE users TO people",
            "DELETE FROM people WHERE id = 4; ALTER TABLE posts DROP FOREIGN KEY written",
        ]:
            self.dev.process.terminate()
            self.dev.process.wait()
            source.sql(statements)
            self.dev.start()
            self.become_equal("teams")
            self.copy.becomes_current()
        self.assertEqual(self.target.sql("SELECT * FROM posts ORDER BY id"), "1|\n2|20\n3|\n4|")

    def test_mariadb(self):
        self.follow_cascades(self.started(MariaDbWithLog()))

    def test_mysql_with_the_foreign_keys_of_innodb(self):
        self.follow_cascades(self.started(MySql("--innodb-native-foreign-keys")))

    def test_verify_waits_for_the_next_snapshot_of_a_table_without_a_key(self):
        source = self.started(Postgres())
        source.sql("""CREATE TABLE links (n int); ALTER TABLE links REPLICA IDENTITY FULL;
            INSERT INTO links SELECT generate_series(1, 60000)""")
        target = self.started(Postgres())
        self.copy.run("copy", "--from", source.url, "--to", target.url)
        until(lambda: target.sql("SELECT count(*) FROM links") == "60000", seconds=300)

        # A table of this size rests for a minute, which is longer than two rounds of verify.
        source.sql("INSERT INTO links VALUES (0)")
        self.assertIn("60001 rows equal", self.copy.run("verify", "--wait=10m"))
