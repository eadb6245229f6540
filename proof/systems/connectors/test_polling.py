"""The SQL source against MariaDB's own ways, and its warnings of rows that it passes over."""

from harness.case import Case
from harness.servers import MariaDb, Postgres
from harness.waiting import becomes


class WithoutAutocommit(MariaDb):
    def prepare(self) -> list[str]:
        return [*super().prepare(), "--autocommit=0"]


class Polling(Case):
    def test_floats_are_whole_new_rows_arrive_and_rows_that_never_will_are_reported(self) -> None:
        maria = WithoutAutocommit()
        self.addCleanup(maria.kill)
        maria.sql("CREATE TABLE t (f float, id int); INSERT INTO t VALUES (1234567, 1), (0, NULL); COMMIT")
        source = {"connector.class": "sql-source", "connection.url": maria.url, "tables": "t", "poll.interval.ms": 200}
        self.worker.put("poll", source, {"mode": "incrementing", "incrementing.column.name": "id"})
        self.worker.shows("poll", "`id` is null")
        becomes(lambda: self.broker.events("t"), [{"f": 1234567, "id": 1}])
        maria.sql("INSERT INTO t VALUES (52.520008, 2); COMMIT")
        becomes(lambda: self.broker.events("t")[1:], [{"f": 52.520008, "id": 2}])

    def test_a_row_that_commits_after_a_higher_one_is_reported(self) -> None:
        database = Postgres()
        self.addCleanup(database.kill)
        database.sql("CREATE TABLE late (id int); INSERT INTO late VALUES (1), (3)")
        source = {"connector.class": "sql-source", "connection.url": database.url, "tables": "late"}
        self.worker.put("late", source, {"mode": "incrementing", "incrementing.column.name": "id", "poll.interval.ms": 1000})
        becomes(lambda: self.broker.events("late"), [{"id": 1}, {"id": 3}])
        database.sql("INSERT INTO late VALUES (2)")
        self.worker.shows("late", '"id" <= 3 that were not read')
