"""Each tutorial, from an empty folder to its end, with clients from their package registries."""

import shutil

from harness.launcher import program
from harness.servers import Postgres
from tutorials.reader import Reader


class Tutorials(Reader):
    def test_python(self):
        self.provide_test_package("wheel")
        self.follow("tutorials/python.md")

    def test_faults(self):
        self.provide_test_package("wheel")
        self.follow("tutorials/faults.md")

    def test_javascript(self):
        self.provide_test_package("npm")
        self.follow("tutorials/javascript.md")

    def test_go(self):
        self.follow("tutorials/go.md")

    def test_java(self):
        self.provide("java", program("java", "apt install default-jdk-headless"), "-XX:TieredStopAtLevel=1")
        self.follow("tutorials/java.md")

    def test_postgres_to_iceberg(self):
        program("jq", "apt install jq")
        # PostgreSQL refuses to run as root.
        user = []
        if Postgres.user:
            user = ["setpriv", f"--reuid={Postgres.user}", "--regid=nogroup", "--clear-groups"]
            shutil.chown(self.folder, Postgres.user)
        for name in ["initdb", "postgres", "pg_isready", "psql"]:
            self.provide(name, *user, program(name, "apt install postgresql"))
        self.follow("tutorials/postgres-to-iceberg.md")
