"""The choice of parts and the table of `scripts/long-checks`, with instant parts in a repository of their own."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent.parent
LONG = """
set -euo pipefail
source scripts/lib/parts.sh
a/good() { echo ran good; ${ALSO:-}; }
b/bad() { ${BAD:-false}; echo ran on after a failure; }
b/other() { [[ -z ${SIGNAL:-} ]] || kill "-$SIGNAL" $$; [[ ${SIGNAL:-KILL} == KILL ]] || { idle; echo ran on; }; }
idle() { for _ in {1..60}; do sleep 1; done; }
first_parts=(b/other)
run_parts "$@"
"""


class Repository(unittest.TestCase):
    def setUp(self):
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in ("scripts/lib", "tmp"):
            (self.root / folder).mkdir(parents=True)
        for script in ("lib/parts.sh", "verdict-table"):
            shutil.copy(SCRIPTS / script, self.root / "scripts" / script)
        (self.root / "Cargo.toml").write_text('version = "1.2.3"\n')
        (self.root / ".gitignore").write_text("/tmp\n")
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(self.root), "TMPDIR": str(self.root / "tmp")}
        self.variables["CARGO_TARGET_DIR"] = str(self.root / "tmp")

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

    def rows(self):
        lines = (self.root / "tmp/verdicts.md").read_text().splitlines()
        rows = ([cell.strip(" `") for cell in line.split("|")] for line in lines if line.startswith("| `"))
        return {row[1]: row[2:-1] for row in rows}

    def table(self):
        return {part: tuple(cells[:2]) for part, cells in self.rows().items() if part != "release"}

    def commit_a_change(self):
        (self.root / "new.rs").touch()
        self.git("add", "new.rs")
        self.git("commit", "--message", "second")

    def earlier_runs(self, *rows):
        lines = (f"| `{part}` | passed | 1.0.0 | {seconds} | {ended} | 1 |\n" for part, seconds, ended in rows)
        (self.root / "tmp/verdicts.md").write_text("".join(lines))


class Parts(Repository):
    def test_a_product_runs_all_of_its_parts(self):
        self.assertEqual(self.started("b"), ["b/bad", "b/other"])
        self.assertEqual(self.started(), ["a/good", "b/bad", "b/other"])

    def test_runs_and_failures_are_counted_and_a_pass_keeps_them(self):
        for command in ["false", "false", "true"]:
            self.long("a/good", ALSO=command)
        self.assertEqual(self.table()["a/good"], ("passed on rerun", self.version))

        self.commit_a_change()
        self.long("a/good")
        verdict, *_, runs, failures, last_failed = self.rows()["a/good"]
        self.assertEqual((verdict, runs, failures, last_failed), ("passed", "4", "2", self.version))

    def test_a_failed_step_ends_its_part_and_fails_the_run_but_not_the_next_part(self):
        done = self.long("b/bad", "a/good")
        self.assertEqual(done.returncode, 1)
        self.assertNotIn("ran on", done.stdout)
        verdicts = {"a/good": ("passed", self.version), "b/bad": ("FAILED", self.version), "b/other": ("not run", "")}
        self.assertEqual(self.table(), verdicts)

    def test_a_run_keeps_the_other_verdicts_and_names_changed_sources(self):
        self.assertEqual(self.long("a/good").returncode, 0)
        self.long("b/bad")
        (self.root / "new.rs").touch()
        self.long("b/other")
        versions = [version for _, version in self.table().values()]
        self.assertEqual(versions, [self.version, self.version, self.version.replace(")", ", changed)")])

    def test_a_shortened_run_names_its_length(self):
        self.long("a/good", FUZZ_SECONDS="5")
        self.assertEqual(self.table()["a/good"], ("passed", f"{self.version}, FUZZ_SECONDS=5"))

    def test_the_oldest_parts_run_until_one_would_not_end_in_time(self):
        self.earlier_runs(("a/good", 1, "2001-01-02"), ("b/bad", 7200, "2001-01-01"), ("gone", 1, "2000-01-01"))
        self.assertEqual(self.started("--oldest", "60"), ["b/other"])
        self.assertEqual(self.started("--oldest", "60"), ["b/bad", "a/good", "b/other"])
        self.assertNotIn("gone", self.table())

    def test_a_part_that_kills_the_run_goes_to_the_end_of_the_queue(self):
        self.earlier_runs(("a/good", 1, "2001-01-02"), ("b/bad", 1, "2001-01-03"), ("b/other", 1, "2001-01-01"))
        self.assertEqual(self.started("--oldest", "60", SIGNAL="KILL"), ["b/other"])
        self.assertEqual(self.table()["b/other"], ("unfinished", self.version))
        self.assertEqual(self.started("--oldest", "60"), ["a/good", "b/bad", "b/other"])

    def test_a_run_that_is_stopped_ends_its_part_and_leaves_no_verdict(self):
        self.long("b/other")
        done = self.long("b/other", "a/good", SIGNAL="TERM")
        self.assertEqual((done.returncode, done.stdout.split()), (143, ["====", "b/other"]))
        self.assertEqual(self.table()["b/other"], ("unfinished", self.version))

    def test_wrong_arguments_run_nothing(self):
        wrong_parts = [("a/good", "a/god"), ("a/good b/bad",), ("*",), ("release", "a"), ("--resume",)]
        wrong_times = [("--oldest",), ("--oldest", "x"), ("--oldest", "1", "a"), ("--oldest", "1", "release")]
        for arguments in wrong_parts + wrong_times:
            done = self.long(*arguments)
            self.assertEqual((done.returncode, done.stdout), (2, ""), arguments)


class Release(Repository):
    def setUp(self):
        super().setUp()
        self.variables["BAD"] = "true"

    def binary(self, version):
        path = self.root / "tmp/klamm"
        path.write_text(f"#!/bin/sh\necho 'klamm {version}'\n")
        path.chmod(0o755)
        return str(path)

    def release(self, *arguments, **variables):
        """Returns the exit status and the stored verdict."""
        return self.long("release", *arguments, **variables).returncode, self.rows()["release"][0]

    def assert_rejected(self, reason, **variables):
        done = self.long("release", **variables)
        self.assertEqual((done.returncode, done.stdout), (2, ""))
        self.assertIn(reason, done.stderr)

    def test_all_parts_give_one_verdict_for_the_commit(self):
        self.assertEqual(self.started("release"), ["b/other", "a/good", "b/bad"])
        self.assertEqual(self.rows()["release"][:2], ["passed", self.version])

    def test_resuming_skips_only_complete_passes_of_the_same_version(self):
        self.long("a/good")
        self.long("b/bad", KLAMM_ARTIFACTS="dist")
        self.long("b/other", SIGNAL="TERM")
        self.assertEqual(self.started("release", "--resume"), ["b/other", "b/bad"])
        self.assertEqual(self.rows()["release"][:2], ["passed", self.version])

        self.assertEqual(len(self.started("release", "--resume", KLAMM_BINARY=self.binary(self.version))), 3)
        self.commit_a_change()
        self.assertEqual(len(self.started("release", "--resume")), 3)

    def test_resuming_keeps_a_failure(self):
        self.assertEqual(self.release(ALSO="false"), (1, "FAILED"))
        self.assertEqual(self.release("--resume"), (1, "FAILED"))

    def test_changed_sources_and_other_builds_are_rejected(self):
        self.assert_rejected("unset FIRE_SECONDS", FIRE_SECONDS="1")
        self.assert_rejected("unset KLAMM_ARTIFACTS", KLAMM_ARTIFACTS="dist")
        (self.root / "new.rs").touch()
        self.assert_rejected("uncommitted changes")

        self.commit_a_change()
        for version in [self.version, "1.2.3", "1.2.3 (0123abcd)"]:
            self.assert_rejected(f"is klamm {version};", KLAMM_BINARY=self.binary(version))

    def test_a_binary_may_name_its_commit_in_full(self):
        for version in [self.version, f"1.2.3 ({self.git('rev-parse', 'HEAD')})"]:
            self.assertEqual(self.release(KLAMM_BINARY=self.binary(version)), (0, "passed"))

    def test_only_a_change_of_the_sources_clears_a_failure(self):
        self.assertEqual(self.release(ALSO="false"), (1, "FAILED"))
        self.assertEqual(self.release(KLAMM_BINARY=self.binary(self.version)), (1, "FAILED"))
        self.commit_a_change()
        self.assertEqual(self.release(), (0, "passed"))

    def test_a_later_failure_on_other_sources_does_not_replace_one_on_this_commit(self):
        self.long("a/good", ALSO="false")
        (self.root / "new.rs").touch()
        self.long("a/good", ALSO="false")
        (self.root / "new.rs").unlink()
        self.assertEqual(self.release(), (1, "FAILED"))

    def test_a_run_that_is_stopped_or_whose_sources_change_has_no_verdict(self):
        self.assertEqual(self.release(), (0, "passed"))
        self.assertEqual(self.release(SIGNAL="TERM"), (143, "unfinished"))
        self.assertEqual(self.release(ALSO="touch new.rs"), (2, "unfinished"))


class RealParts(unittest.TestCase):
    def listed(self, *arguments):
        return set(subprocess.check_output([SCRIPTS / "long-checks", "--list", *arguments], text=True).split())

    def test_a_release_runs_each_part(self):
        self.assertEqual(self.listed("release"), self.listed())

    def test_the_manual_lists_each_part(self):
        page = (SCRIPTS.parent / "docs/internals/testing.md").read_text()
        self.assertEqual(set(re.findall(r"^\| `([a-z]+/[a-z-]+)` \|", page, re.MULTILINE)), self.listed())
