"""A SQL copy follows the migrations of its source, or its status says what it lacks."""

from capture.test_maintenance import Maintained
from harness.cluster import MIRROR, Settings, capture
from harness.servers import MariaDb, Postgres
from harness.waiting import becomes

DEBEZIUM = {"connector.class": "io.debezium.connector.postgresql.PostgresConnector"}


class Migrations(Maintained):
    db: Postgres
    other: MariaDb

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.db, cls.other = Postgres(), MariaDb()
        cls.addClassCleanup(cls.db.kill)
        cls.addClassCleanup(cls.other.kill)
        cls.db.sql("CREATE SCHEMA copy")

    def mirror(self, table: str, settings: Settings | None = None) -> None:
        self.worker.put(table, capture(self.db, table), settings or {})
        target = {"topics": f"db.public.{table}", "connection.url": self.db.url, "table.name.format": "copy.${table}"}
        self.worker.put(f"{table}-out", MIRROR, target)

    def test_the_sinks_own_columns_widen_with_their_source(self) -> None:
        def both_have(rows: str) -> None:
            becomes(lambda: self.db.sql("SELECT * FROM copy.grown ORDER BY id"), rows)
            becomes(lambda: self.other.sql("SELECT * FROM grown ORDER BY id"), rows)

        self.db.sql("""CREATE TABLE grown (id int PRIMARY KEY, large numeric(6,2), fine numeric(6,2), code int);
            INSERT INTO grown VALUES (1, 1.5, 1.5, 7)""")
        self.mirror("grown")
        target = {"topics": "db.public.grown", "connection.url": self.other.url, "table.name.format": "${table}"}
        self.worker.put("grown-other", MIRROR, target)
        both_have("1|1.50|1.50|7")

        self.db.sql("""ALTER TABLE grown ALTER id TYPE bigint, ALTER large TYPE numeric(12,2),
            ALTER fine TYPE numeric(12,4), ALTER code TYPE text;
            INSERT INTO grown VALUES (3000000000, 1234567.25, 1.2345, '007')""")
        both_have("1|1.50|1.5000|7\n3000000000|1234567.25|1.2345|007")

    def test_another_tables_column_stays_and_the_error_names_it(self) -> None:
        self.db.sql("""CREATE TABLE given (id int PRIMARY KEY, n bigint); INSERT INTO given VALUES (5, 3000000000);
            CREATE TABLE copy.given (id int PRIMARY KEY, n int)""")
        self.mirror("given")
        self.worker.shows("given-out", '(table "copy"."given", key 5). The column n of type integer is too narrow')
        self.db.sql('ALTER TABLE "copy"."given" ALTER "n" TYPE bigint')
        becomes(lambda: self.db.sql("SELECT * FROM copy.given"), "5|3000000000")

    def test_a_renamed_column_is_a_gap_that_a_snapshot_closes(self) -> None:
        self.db.sql("CREATE TABLE named (id int PRIMARY KEY, mail text); INSERT INTO named VALUES (1, 'a')")
        self.mirror("named")
        becomes(lambda: self.db.sql("SELECT mail FROM copy.named"), "a")
        self.db.sql("ALTER TABLE named RENAME mail TO email")
        self.worker.shows("named", "no value under the new name of email")

        self.mirror("named", {"snapshot.request.id": 1, "snapshot.request.tables": "public.named"})
        becomes(lambda: self.db.sql("SELECT email FROM copy.named"), "a")
        becomes(lambda: self.warnings("named"), [])

    def test_a_generated_column_is_named_until_it_is_excluded(self) -> None:
        self.db.sql("CREATE TABLE sums (id int PRIMARY KEY, twice int GENERATED ALWAYS AS (id * 2) STORED)")
        self.mirror("sums")
        self.worker.shows("sums", "column.exclude.list: public.sums.twice")
        self.mirror("sums", {"column.exclude.list": "public.sums.twice"})
        becomes(lambda: "generated" in str(self.worker.rest("GET", "/sums/status")), False)

    def test_debeziums_array_of_numbers_fits_a_column_of_its_type(self) -> None:
        self.db.sql("""CREATE TABLE lists (id int PRIMARY KEY, prices numeric[]);
            CREATE TABLE copy.lists (LIKE lists INCLUDING ALL);
            INSERT INTO lists VALUES (1, '{1.25,NULL,-2}'), (2, '{}')""")
        self.mirror("lists", DEBEZIUM)
        becomes(lambda: self.db.sql("SELECT prices FROM copy.lists ORDER BY id"), "{1.25,NULL,-2}\n{}")

    def test_the_error_of_a_row_that_is_too_large_names_its_topic_and_key(self) -> None:
        self.db.sql("CREATE TABLE big (id int PRIMARY KEY, t text); INSERT INTO big VALUES (42, repeat('x', 1100000))")
        self.worker.put("big", capture(self.db, "big"))
        self.worker.shows("big", "(topic db.public.big, key ")
        self.worker.shows("big", '{"id":42}')
