"""The choice of parts and the table of `.ci/long`, with parts that take no time, in a repository of their own."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent.parent
LONG = """
set -euo pipefail
source .ci/parts.sh
good() { echo ran good; }
bad() { false; echo ran on after a failure; }
other() { [[ -z ${SIGNAL:-} ]] || kill "-$SIGNAL" $$; [[ ${SIGNAL:-KILL} == KILL ]] || { sleep 60; echo ran on; }; }
parts=(good bad other)
run_parts "$@"
"""


class Parts(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in (".ci", "proof", "tmp"):
            (self.root / folder).mkdir()
        for script in ("parts.sh", "verdicts"):
            shutil.copy(SCRIPTS / script, self.root / ".ci")
        (self.root / "Cargo.toml").write_text('version = "1.2.3"\n')
        (self.root / ".gitignore").write_text("/tmp\n")
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(self.root), "TMPDIR": str(self.root / "tmp")}

        self.git("init")
        self.git("config", "user.name", "test")
        self.git("config", "user.email", "test@localhost")
        self.git("add", ".")
        self.git("commit", "--message", "first")
        self.version = f"1.2.3 ({self.git('rev-parse', '--short=8', 'HEAD')})"

    def run_in_root(self, *command, **variables):
        variables |= self.variables
        return subprocess.run(command, cwd=self.root, env=variables, capture_output=True, text=True, check=False)

    def git(self, *arguments):
        done = self.run_in_root("git", *arguments)
        done.check_returncode()
        return done.stdout.strip()

    def long(self, *arguments, **variables):
        return self.run_in_root("bash", "-c", LONG, "long", *arguments, **variables)

    def started(self, *arguments, **variables):
        lines = self.long(*arguments, **variables).stdout.splitlines()
        return [line.split()[1] for line in lines if line.startswith("==== ")]

    def table(self):
        lines = (self.root / "proof/verdicts.md").read_text().splitlines()
        rows = ([cell.strip(" `") for cell in line.split("|")] for line in lines if line.startswith("| `"))
        return {row[1]: (row[2], row[3]) for row in rows}

    def earlier_runs(self, *rows):
        lines = (f"| `{part}` | passed | 1.0.0 | {seconds} | {ended} |\n" for part, seconds, ended in rows)
        (self.root / "proof/verdicts.md").write_text("".join(lines))

    def test_a_failed_step_ends_its_part_and_fails_the_run_but_not_the_next_part(self):
        done = self.long("bad", "good")
        self.assertEqual(done.returncode, 1)
        self.assertNotIn("ran on", done.stdout)
        verdicts = {"good": ("passed", self.version), "bad": ("FAILED", self.version), "other": ("not run", "")}
        self.assertEqual(self.table(), verdicts)

    def test_a_run_keeps_the_other_verdicts_and_names_changed_sources(self):
        self.assertEqual(self.long("good").returncode, 0)
        self.long("bad")
        (self.root / "new.rs").touch()
        self.long("other")
        versions = [version for _, version in self.table().values()]
        self.assertEqual(versions, [self.version, self.version, self.version.replace(")", ", changed)")])

    def test_a_shortened_run_names_its_length(self):
        self.long("good", FUZZ_SECONDS="5")
        self.assertEqual(self.table()["good"], ("passed", f"{self.version}, FUZZ_SECONDS=5"))

    def test_the_oldest_parts_run_until_one_would_not_end_in_time(self):
        self.earlier_runs(("good", 1, "2001-01-02"), ("bad", 7200, "2001-01-01"), ("gone", 1, "2000-01-01"))
        self.assertEqual(self.started("--oldest", "60"), ["other"])
        self.assertEqual(self.started("--oldest", "60"), ["bad", "good", "other"])
        self.assertNotIn("gone", self.table())

    def test_a_part_that_kills_the_run_goes_to_the_end_of_the_queue(self):
        self.earlier_runs(("good", 1, "2001-01-02"), ("bad", 1, "2001-01-03"), ("other", 1, "2001-01-01"))
        self.assertEqual(self.started("--oldest", "60", SIGNAL="KILL"), ["other"])
        self.assertEqual(self.table()["other"], ("unfinished", self.version))
        self.assertEqual(self.started("--oldest", "60"), ["good", "bad", "other"])

    def test_a_run_that_is_stopped_ends_its_part_and_leaves_no_verdict(self):
        self.long("other")
        done = self.long("other", "good", SIGNAL="TERM")
        self.assertEqual((done.returncode, done.stdout.split()), (143, ["====", "other"]))
        self.assertEqual(self.table()["other"], ("unfinished", self.version))

    def test_only_the_table_is_committed_also_after_a_failure(self):
        (self.root / "new.rs").touch()
        self.git("add", "new.rs")
        self.assertEqual(self.long("--commit", "bad").returncode, 1)
        self.assertEqual(self.git("show", "--name-only", "--format="), "proof/verdicts.md")

    def test_wrong_arguments_run_nothing(self):
        for arguments in [("good", "god"), ("good bad",), ("--oldest",), ("--oldest", "x"), ("--oldest", "1", "good")]:
            done = self.long(*arguments)
            self.assertEqual((done.returncode, done.stdout), (2, ""), arguments)
