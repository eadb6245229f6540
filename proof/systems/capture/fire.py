"""Captures a changing table and copies it, while everything is killed in turn and the table's columns change.

`postgres`, `mysql` and `mariadb` use Debezium's class names, and add a fail-over, a fail-over to a standby that was behind,
and a restore; each happens at least once. The last two lose changes that were delivered, so the task must halt and say how
to go on. The script does that. Any other halt fails the run. `postgres-source` uses the installed PostgreSQL.
"""

import argparse
import itertools
import random
import re
import threading
import time
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial

from capture.pipeline import Items, Pipeline
from harness import debezium
from harness.cluster import Broker, capture
from harness.databases import DATABASES, Database, Postgres18
from harness.launcher import Server
from harness.servers import Postgres
from harness.waiting import becomes, until


class Fire:
    """Each event returns what it has to report."""

    def __init__(self, kind: str, seed: int, is_exactly_once: bool) -> None:
        self.chance, broker = random.Random(seed), Broker()
        if kind in DATABASES:
            database = DATABASES[kind]()
            self.items = Items(database, seed)
            source = debezium.capture(kind, database, broker, "db")
            source["table.include.list"] = f"{debezium.schema_of(kind)}.items"
            source |= {"slot.failover": True} if kind == "postgres" else {}
        else:
            installed = Postgres()
            self.items, source = Items(installed, seed), capture(installed, "items")
        self.pipeline = Pipeline(self.items, broker, source, is_exactly_once)
        self.losses, self.fail_overs = itertools.count(seed), itertools.count(seed)

    @property
    def database(self) -> Database:
        assert isinstance(self.items.database, Database)
        return self.items.database

    def events(self) -> dict[str, Callable[[], str]]:
        first, second = self.pipeline.workers
        victims = {
            "target": self.pipeline.target,
            "broker": self.pipeline.broker,
            "worker-1": first,
            "worker-2": second,
        }
        events: dict[str, Callable[[], str]] = {f"kill-{name}": partial(self.kill, it) for name, it in victims.items()}
        events |= {"kill-source": lambda: self.kill(self.items.database), "migrate": self.items.migrate}
        if isinstance(self.items.database, Database):
            events |= {"migrate-unseen": self.migrate_unseen, "fail-over": self.fail_over}
            events |= {"fail-over-behind": self.fail_over_behind, "restore": self.restore}
        return events

    def kill(self, victim: Server) -> str:
        victim.kill()
        time.sleep(self.chance.uniform(0, 2))
        victim.start()
        time.sleep(self.chance.uniform(1, 8))
        return "started again"

    def migrate_unseen(self) -> str:
        """The connector has to read changes of a table that looks different by then."""
        with self.pipeline.without_workers():
            self.items.write(3)
            return self.items.migrate()

    def start_standby(self) -> Database:
        primary, standby = self.database, self.database.standby()
        if isinstance(primary, Postgres18) and isinstance(standby, Postgres18):
            primary.hold_back_capture(standby)

            def copied_slots() -> str:
                # A slot is copied once it has moved past the standby's start, which takes such a record.
                primary.admin("SELECT pg_log_standby_snapshot()")
                return standby.sql("SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary")

            becomes(copied_slots, "1", seconds=180)
        standby.catch_up()
        return standby

    def switch_to(self, standby: Database) -> None:
        standby.promote()
        standby.replace(self.database)
        self.items.database = standby

    def fail_over(self) -> str:
        """The standby has all that the connector has read, and every second time more."""
        self.pipeline.wait_for_copy()
        standby = self.start_standby()
        with self.items.turn, self.pipeline.without_workers() if next(self.fail_overs) % 2 else nullcontext():
            self.items.write(5)
            standby.catch_up()
            self.database.kill()
            self.switch_to(standby)
        return self.pipeline.check()

    def fail_over_behind(self) -> str:
        self.pipeline.wait_for_copy()
        primary, standby = self.database, self.start_standby()
        standby.kill()
        if isinstance(primary, Postgres18):
            primary.hold_back_capture(None)

        def lose() -> None:
            primary.kill()
            standby.start()
            self.switch_to(standby)

        return self.lose_changes(lose)

    def restore(self) -> str:
        backup = self.database.backup()
        return self.lose_changes(lambda: self.database.restore(backup))

    def lose_changes(self, lose: Callable[[], None]) -> str:
        with self.items.turn:
            checked = self.pipeline.check()
            if next(self.losses) % 2:
                # The log grows past the stored offsets before the connector sees it again.
                with self.pipeline.without_workers():
                    lose()
                    self.items.write(40)
            else:
                lose()
        return f"{checked}; then halted: {self.follow_advice()}"

    def follow_advice(self) -> str:
        worker, broker = self.pipeline.worker, self.pipeline.broker
        trace = until(lambda: debezium.failures(worker).get("in", ""), lambda found: "reset" in found)
        for name in ["in", "out"]:
            worker.rest("PUT", f"/{name}/stop")
            worker.shows(name, "[]")
        if slot := re.search(r"drop the slot (\w+)", trace):
            drop = f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{slot[1]}'"
            becomes(lambda: self.database.sql(drop), "")
        # A snapshot does not delete the rows that the source has lost, so the copy begins anew too.
        broker.tool("topic", "delete-records", self.pipeline.topic, "--before", "end", "--execute")
        self.pipeline.target.sql("DROP TABLE items")
        worker.reset_offsets("in")
        worker.rest("PUT", "/out/resume")
        self.pipeline.wait_for_a_record()
        return trace.splitlines()[0]

    def burn(self, seconds: int, only: list[str] | None) -> None:
        # The first kill hits the snapshot.
        with self.pipeline.without_workers():
            self.items.change_first_rows()
        threading.Thread(target=self.items.keep_writing, daemon=True).start()
        events, started = self.events(), time.monotonic()
        names = only or list(events)
        due = set(names) if only or isinstance(self.items.database, Database) else set()
        for name in itertools.chain.from_iterable(self.chance.sample(names, len(names)) for _ in itertools.count()):
            if time.monotonic() - started > seconds and not due:
                break
            due.discard(name)
            print(f"{time.monotonic() - started:4.0f} s  {name}: ", end="", flush=True)
            print(events[name](), flush=True)
        print(self.pipeline.check())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source", nargs="?", choices=["postgres-source", *DATABASES], default="postgres-source")
    parser.add_argument("--seconds", type=int, default=600)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", nargs="+", metavar="EVENT", help="only these events, by the names that a run prints")
    parser.add_argument("--at-least-once", action="store_true", help="run without transactions, and allow duplicates")
    options = parser.parse_args()
    fire = Fire(options.source, options.seed, not options.at_least_once)
    try:
        fire.burn(options.seconds, options.only)
    except (AssertionError, OSError):
        print(fire.pipeline.describe())
        raise


if __name__ == "__main__":
    main()
