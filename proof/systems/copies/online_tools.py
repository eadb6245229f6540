"""The real tools that rewrite a table while it is written to."""

import os
import shutil

from harness.databases import MySql
from harness.launcher import CACHE, program, run, scratch
from harness.servers import PASSWORD, Postgres

GH_OST = "github.com/github/gh-ost/go/cmd/gh-ost@v1.1.9"


def find_gh_ost() -> str:
    """Returns the program on the PATH, or builds it: from the clone $GH_OST_SOURCE, or else as a Go module."""
    folder = CACHE / "gh-ost"
    if found := shutil.which("gh-ost", path=f"{os.environ['PATH']}:{folder}"):
        return found

    go = program("go", "your system's package manager")
    clone = os.environ.get("GH_OST_SOURCE")
    what = ["-C", clone, "./go/cmd/gh-ost"] if clone else [GH_OST]
    run(go, "install", *what, environment={**os.environ, "GOBIN": str(folder)})
    return str(folder / "gh-ost")


def gh_ost(server: MySql, table: str, clause: str) -> None:
    login = ["--host=127.0.0.1", f"--port={server.port}", "--user=admin", f"--password={PASSWORD}"]
    # Without the first option it connects to the host name that the server reports.
    alone = [f"--assume-master-host={server.address}", "--allow-on-master", "--assume-rbr", "--ok-to-drop-table"]
    change = ["--database=test", f"--table={table}", f"--alter={clause}", "--approve-renamed-columns"]
    run(find_gh_ost(), *login, *alone, *change, f"--serve-socket-file={scratch()}/socket", "--execute", seconds=300)


def pt_online_schema_change(server: MySql, table: str, clause: str) -> None:
    tool = program("pt-online-schema-change", "apt install percona-toolkit")
    place = f"h=127.0.0.1,P={server.port},u=admin,p={PASSWORD},D=test,t={table}"
    run(tool, "--no-version-check", "--recursion-method=none", "--execute", f"--alter={clause}", place)


def pg_repack(server: Postgres, table: str) -> None:
    tool = program("pg_repack", "apt install postgresql-15-repack")
    server.sql("CREATE EXTENSION IF NOT EXISTS pg_repack")
    login = ["-h127.0.0.1", f"-p{server.port}", "-Utest", "-dtest"]
    run("env", f"PGPASSWORD={PASSWORD}", tool, *login, f"--table={table}")
