"""Copies a million rows from PostgreSQL into a second one, and measures `klamm database verify` on them.

usage: python3 -m copies.measure [--rows N]

The rows must come out equal. The aim of 20 seconds for a million is shown and not judged.
"""

import argparse
import os
import subprocess
import time

from copies.command import Copy
from harness.launcher import KLAMM
from harness.servers import Postgres
from tables.lake import Dev

COPY_SECONDS_MAX = 1800


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=1_000_000)
    rows = parser.parse_args().rows

    source = Postgres()
    target = Postgres()
    dev = Dev()
    source.sql(f"""
        CREATE TABLE big (id bigint PRIMARY KEY, n int, total numeric(12,2), name text, at timestamptz, ok boolean);
        INSERT INTO big SELECT n, n % 1000, n / 100.0, md5(n::text), timestamptz '2024-01-01' + n * interval '1.5 s',
            n % 2 = 0 FROM generate_series(1, {rows}) n""")

    began = time.monotonic()
    copy = Copy(dev, "big")
    copy.run("copy", "--from", source.url, "--to", target.url)
    copy.becomes_current(COPY_SECONDS_MAX)
    print(f"the copy took {time.monotonic() - began:.1f} s", flush=True)

    began = time.monotonic()
    command = [KLAMM, "database", "verify", "big", "--url", dev.connect, "-b", dev.address]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as verify:
        assert verify.stdout
        output = verify.stdout.read()
        _, status, usage = os.wait4(verify.pid, 0)
    seconds = time.monotonic() - began

    assert status == 0, output
    assert f"{rows} rows equal" in output, output
    print(f"verify took {seconds:.1f} s for {rows} rows (aim: 20 s for a million)")
    print(f"it used {usage.ru_utime + usage.ru_stime:.1f} CPU s and {usage.ru_maxrss // 1024} MiB")


if __name__ == "__main__":
    main()
