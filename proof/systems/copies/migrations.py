"""A copy into SQL and into Iceberg lives through the migrations of Django and Wagtail, and nobody intervenes.

usage: python3 -m copies.migrations postgres|mysql [--seed N]

Meanwhile rows are written, Klamm and the target are killed, the topics are compacted, and the real online tools
rewrite a table. In the end other people's drivers must find every table equal.
"""

import argparse
import random
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from capture.test_maintenance import Superuser
from copies import online_tools
from copies.command import Copy
from copies.readers import Sql, differences
from harness.databases import MySql
from harness.launcher import CACHE, run
from harness.servers import Postgres
from harness.waiting import becomes
from tables.lake import Dev

HERE = Path(__file__).parent
# The tables whose migrations take any rows that their constraints allow.
WRITTEN = ["auth_user", "auth_group", "auth_user_groups", "django_session", "django_admin_log", "django_flatpage"]
WRITTEN += ["django_redirect", "taggit_tag", "taggit_taggeditem", "wagtaildocs_document", "wagtailimages_image"]
WRITTEN += ["wagtailcore_pagerevision", "wagtailcore_pagelogentry", "wagtailembeds_embed", "wagtailusers_userprofile"]
WRITTEN += ["wagtailforms_formsubmission", "wagtailredirects_redirect", "wagtailcore_revision", "orders", "visits"]
COMPACTION = ["segment.ms=3000", "min.cleanable.dirty.ratio=0.01"]
MIGRATIONS_BETWEEN_FAULTS = 12
SETTLE_SECONDS = 600


class QuickToCompact(Dev):
    def prepare(self) -> list[str]:
        return [*super().prepare(), "--set=log.cleaner.backoff.ms=1000"]


class Writer:
    """Inserts, updates and deletes rows in whatever columns the tables have now."""

    def __init__(self, database: Sql, seed: int) -> None:
        self.database = database
        self.chance = random.Random(seed)
        self.count = 0

    def value(self, column: str, of: str) -> str:
        number = self.chance.randrange(1, 30_000)
        if column.endswith("_id") and "int" in of:
            return "1"
        if "json" in of or column in {"content_json", "data_json", "form_data"}:
            return f"""'{{"content_type": 1, "title": "{number}"}}'"""
        if "time" in of or of == "date":
            return "CURRENT_TIMESTAMP(6)"
        if of in {"bool", "tinyint"}:
            return self.chance.choice(["true", "false"])
        return str(number) if "int" in of or of in {"numeric", "decimal"} else f"'{number}'"

    def write(self, table: str) -> None:
        database = self.database
        required = database.query(f"""SELECT column_name FROM information_schema.columns
            WHERE table_schema = '{database.home}' AND table_name = '{table}' AND column_name <> 'id'
            AND (is_nullable = 'NO' OR column_name LIKE '%content_type_id')""")
        types = database.types(database.home, table)
        values = {database.quoted(name): self.value(name, types[name]) for (name,) in required if name in types}
        if not values:
            return

        insert = f"INSERT INTO {table} ({', '.join(values)}) VALUES ({', '.join(values.values())})"
        column, value = self.chance.choice(list(values.items()))
        some = f"id = {self.chance.randrange(3, 20)}" if "id" in types else f"{column} < {value}"
        update = f"UPDATE {table} SET {column} = {value} WHERE {some}"
        database.query(self.chance.choice([insert] * 4 + [update, f"DELETE FROM {table} WHERE {some}"]))
        self.count += 1

    @contextmanager
    def running(self) -> Iterator[None]:
        is_over = threading.Event()

        def write_on() -> None:
            while not is_over.wait(0.2):
                # A constraint may refuse a row, and a migration may have changed its table just now.
                with suppress(OSError):
                    self.write("orders" if self.chance.random() < 0.7 else "visits")

        thread = threading.Thread(target=write_on)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()


def python_with_wagtail() -> Path:
    folder = CACHE / "wagtail"
    wanted = (HERE / "requirements.txt").read_text()
    installed = folder / "requirements.txt"
    if not installed.exists() or installed.read_text() != wanted:
        run(sys.executable, "-m", "venv", "--clear", folder)
        run(folder / "bin/pip", "install", "--quiet", "--no-compile", "-r", HERE / "requirements.txt")
        installed.write_text(wanted)
    return folder / "bin/python"


def rewrite_online(source: Postgres | MySql, turn: int) -> None:
    if isinstance(source, MySql):
        tool = [online_tools.gh_ost, online_tools.pt_online_schema_change][turn % 2]
        tool(source, "orders", f"ADD extra_{turn} int NOT NULL DEFAULT {turn}")
    else:
        online_tools.pg_repack(source, "orders")


def migrate(source: Postgres | MySql, writer: Writer) -> Iterator[str]:
    """Yields the name of each migration once it is applied, and its tables have got rows."""
    command = [str(python_with_wagtail()), str(HERE / "application.py"), source.url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as application:
        assert application.stdin
        assert application.stdout
        for line in application.stdout:
            present = {table for _, table in writer.database.tables()}
            for table in writer.chance.choices(sorted(present & {*WRITTEN}), k=4):
                with suppress(OSError):
                    writer.write(table)
            yield line.strip()
            print(file=application.stdin, flush=True)
    assert application.returncode == 0, "a migration has failed"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", choices=["postgres", "mysql"])
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()

    source = MySql() if arguments.source == "mysql" else Superuser()
    target = Postgres()
    dev = QuickToCompact()
    source.sql("CREATE TABLE orders (id serial PRIMARY KEY, item varchar(9) NOT NULL, price decimal(9,2) NOT NULL)")
    source.sql("CREATE TABLE visits (page int NOT NULL)")
    if not isinstance(source, MySql):
        source.sql("ALTER TABLE visits REPLICA IDENTITY FULL")

    copy = Copy(dev, "site")
    compaction = [f"--set=source.topic.creation.default.{setting}" for setting in COMPACTION]
    copy.run("copy", "--from", source.url, "--to", target.url, copy.into_lake, *compaction)

    database = Sql(source.url)
    writer = Writer(database, arguments.seed)
    count = 0
    with writer.running():
        for count, name in enumerate(migrate(source, writer), 1):
            turn, rest = divmod(count, MIGRATIONS_BETWEEN_FAULTS)
            if rest:
                continue
            fault = ["a kill of Klamm", "an online rewrite", "a kill of the target", "no fault"][turn % 4]
            print(f"{count}: {name}, then {fault}", flush=True)
            if "online" in fault:
                rewrite_online(source, turn // 4)
            elif "kill" in fault:
                server = dev if "Klamm" in fault else target
                server.kill()
                server.start()

    try:
        copy.becomes_current(SETTLE_SECONDS)
        becomes(lambda: differences(database, Sql(target.url), copy.lake), [])
    except AssertionError:
        print(dev.log(), [table for table in copy.status()["tables"] if table["state"] != "current"], sep="\n")
        raise
    print(f"{len(database.tables())} tables are equal after {count} migrations and {writer.count} writes")

    offsets = dev.consume(f"copy-site.{database.home}.visits", "%o")
    assert len(offsets) <= int(offsets[-1]), "no record was compacted away"

    print(copy.run("verify").splitlines()[-1], flush=True)
    target.sql("UPDATE orders SET item = 'by hand' WHERE id = (SELECT min(id) FROM orders)")
    try:
        copy.run("verify", f"{database.home}.orders")
    except OSError as error:
        assert "by hand" in str(error), error
    else:
        raise AssertionError("verify has not found the value that was changed by hand")
    print("verify agrees, and finds a value that was changed by hand")


if __name__ == "__main__":
    main()
