"""Measures the first load of pgbench's accounts from PostgreSQL to PostgreSQL, beside a `COPY` pipe and its key.

usage: python3 -m copies.first_load [--rows N]

The rows must come out equal. The aims, four times the pipe's duration and 400 MiB, are shown and not judged.
"""

import argparse
import os
import re
import subprocess
import time
from pathlib import Path

from copies.command import Copy
from harness.launcher import CHECK_INVARIANTS
from harness.servers import Postgres
from harness.waiting import until
from tables.lake import Dev

COPY_SECONDS_MAX = 1800
COLUMNS = "(aid int NOT NULL, bid int, abalance int, filler char(84))"
DIGEST = "SELECT count(*), sum(hashtext(accounts::text)) FROM accounts"


def pipe_seconds(source: Postgres, target: Postgres) -> float:
    target.sql(f"CREATE TABLE piped {COLUMNS}")
    began = time.monotonic()
    reading = [source.psql, "-Xq", f"{source.url}?sslmode=disable", "-c", "COPY accounts TO STDOUT"]
    writing = [target.psql, "-Xq", f"{target.url}?sslmode=disable", "-c", "COPY piped FROM STDIN"]
    with subprocess.Popen(reading, stdout=subprocess.PIPE) as reader:
        subprocess.run(writing, stdin=reader.stdout, check=True)
    target.sql("ALTER TABLE piped ADD PRIMARY KEY (aid)")
    seconds = time.monotonic() - began

    target.sql("DROP TABLE piped")
    return seconds


def usage(pid: int) -> tuple[float, int]:
    """Returns a process's CPU seconds and the peak of its resident MiB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    [peak_kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(peak_kib) // 1024


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=3_000_000)
    rows = parser.parse_args().rows

    for name in CHECK_INVARIANTS:
        del os.environ[name]
    source = Postgres()
    target = Postgres()
    dev = Dev()
    source.sql(f"""CREATE TABLE accounts {COLUMNS};
        INSERT INTO accounts SELECT n, 1 + n / 100000, 0, '' FROM generate_series(1, {rows}) n;
        ALTER TABLE accounts ADD PRIMARY KEY (aid); VACUUM ANALYZE accounts""")
    piped = pipe_seconds(source, target)

    began = time.monotonic()
    copy = Copy(dev, "bench")
    copy.run("copy", "--from", source.url, "--to", f"{target.url}?sslmode=disable")
    # The rows arrive in the order of their keys.
    until(lambda: target.sql(f"SELECT 1 FROM accounts WHERE aid = {rows}"), seconds=COPY_SECONDS_MAX, pause=0.5)
    seconds = time.monotonic() - began
    cpu_seconds, peak_mib = usage(dev.process.pid)

    copy.becomes_current()
    assert target.sql(DIGEST) == source.sql(DIGEST)
    print(f"{rows} rows: the pipe and its key took {piped:.1f} s, and the copy {seconds:.1f} s")
    print(f"that is {seconds / piped:.1f} times as long (aim: 4)")
    print(f"klamm dev used {cpu_seconds:.1f} CPU s and {peak_mib} MiB (aim: 400)")


if __name__ == "__main__":
    main()
