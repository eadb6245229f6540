#!/usr/bin/env python3
"""Loads a rotating log of JSON lines into a SQLite table."""

import json
import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2] / "proof/systems"))

from harness.cluster import Broker, Standalone
from harness.waiting import becomes, until

broker = Broker()
broker.tool("topic", "create", "requests")
worker = Standalone(broker, Path(__file__).parent)
log, database = worker.folder / "app.log", worker.folder / "logs.db"


def summary() -> list[object]:
    with suppress(sqlite3.OperationalError), closing(sqlite3.connect(database)) as connection:
        return connection.execute("SELECT status, error, count(*) FROM requests GROUP BY 1, 2").fetchall()
    return []


print("writing 100 lines, rotating the log, then writing a broken line and one with a new field")
log.write_text("".join(json.dumps({"path": f"/items/{number}", "status": 200}) + "\n" for number in range(100)))
log.rename(f"{log}.1")
log.write_text('Segmentation fault\n{"path": "/cart", "status": 500, "error": "timeout"}\n')

becomes(summary, [(200, None, 100), (500, "timeout", 1)])
print("rows by status and error:", *summary(), sep="\n  ")
print("set aside:", *until(lambda: broker.consume("requests-malformed", "%s %h")))
worker.stay_if_asked(f"""echo '{{"status": 404}}' >> {log}""", f"sqlite3 {database} 'SELECT * FROM requests'")
