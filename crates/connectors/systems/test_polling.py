"""The SQL source against MariaDB's own ways."""

from case import Case
from servers import MariaDb, becomes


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
