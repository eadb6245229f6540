"""The reader of a page: an empty folder, its terminals, and reserved ports in place of those that pages name."""

import re
import shlex
import signal
import sys
import unittest
from pathlib import Path

from harness.launcher import KLAMM, PORTS, Process, clean_environment, run, scratch
from harness.nodes import ROOT
from harness.waiting import PATIENCE_SECONDS, until
from tutorials.page import Interrupt, Run, Write, agrees, steps

# The flags of `klamm dev`, and their defaults.
DEV_PORTS = {"port": 9092, "registry-port": 8081, "connect-port": 8083, "console-port": 8080, "catalog-port": 8181}
POSTGRES_PORT = 5433
# A first run downloads and compiles the clients.
COMMAND_SECONDS_MAX = 600
# These commands show a state that is reached in the background, so a reader would try them again.
REPEATABLE = re.compile(r"klamm (group describe|database status|consume .*--until-end)|query\.py|pg_isready")
# Java ends with 130 after SIGINT, as a shell reports it.
INTERRUPTED_STATUSES = (0, 128 + signal.SIGINT)


class Reader(unittest.TestCase):
    """A test that follows pages. All that it starts ends with it."""

    def setUp(self) -> None:
        self.folder = scratch()
        self.programs = scratch()
        (self.programs / "klamm").symlink_to(KLAMM)
        self.terminals: dict[int, Process] = {}
        self.ports = {default: next(PORTS) for default in [*DEV_PORTS.values(), POSTGRES_PORT]}
        self.environment = clean_environment()
        self.environment.pop("PYTHONPATH", None)
        self.environment |= {
            "PATH": f"{self.programs}:{self.environment['PATH']}",
            "KLAMM_BOOTSTRAP": f"127.0.0.1:{self.ports[9092]}",
            "KLAMM_REGISTRY": f"http://127.0.0.1:{self.ports[8081]}",
            "KLAMM_CONNECT_URL": f"http://127.0.0.1:{self.ports[8083]}",
            "KLAMM_CATALOG": f"http://127.0.0.1:{self.ports[8181]}",
            # No library may ask a cloud's metadata service for credentials.
            "AWS_EC2_METADATA_DISABLED": "true",
            # These only save time.
            "MAVEN_OPTS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC",
            "PIP_COMPILE": "false",
            "PIP_DISABLE_PIP_VERSION_CHECK": "true",
            "npm_config_audit": "false",
            "npm_config_update_notifier": "false",
        }

    def follow(self, page: str) -> None:
        """Takes each step of a page below docs/, and fails at the first whose result differs."""
        text = (ROOT / "docs" / page).read_text()
        for default, reserved in self.ports.items():
            text = re.sub(rf"\b{default}\b", str(reserved), text)
        found = steps(text)
        self.assertTrue(any(isinstance(step, Run) and step.shown for step in found), f"{page} shows no output")
        for step in found:
            # With --buffer, only failed tests show this.
            print(step)
            match step:
                case Write():
                    self.write(step)
                case Run(terminal=int(terminal)):
                    self.start(terminal, step.script, step.shown)
                case Run():
                    self.run_to_end(step.script, step.shown)
                case Interrupt():
                    self.interrupt(step.terminal)

    def write(self, step: Write) -> None:
        file = self.folder / step.path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{file.read_text()}\n{step.text}" if step.appends else step.text)

    def run_to_end(self, script: str, shown: str | None) -> None:
        def output() -> str:
            command = ["bash", "-eo", "pipefail", "-c", f"exec 2>&1\n{script}"]
            return run(*command, folder=self.folder, environment=self.environment, seconds=COMMAND_SECONDS_MAX)

        def is_right(printed: str) -> bool:
            return shown is None or agrees(printed, shown)

        if REPEATABLE.search(script):
            until(output, is_right, what=f"{script}to print\n{shown}", pause=1)
        else:
            printed = output()
            self.assertTrue(is_right(printed), f"{script}printed\n{printed}\nand the page shows\n{shown}")

    def start(self, terminal: int, script: str, shown: str | None = None) -> None:
        self.assertNotIn(terminal, self.terminals, "the page uses a terminal that is busy")
        command = script.strip()
        is_dev = command == "klamm dev"
        if is_dev:
            command += "".join(f" --{flag}={self.ports[default]}" for flag, default in DEV_PORTS.items())
        # A test that runs in a shell's background would pass on that SIGINT is ignored.
        shell = ["env", "--default-signal=INT", "bash", "-c", f"exec {command}"]
        process = Process(self.folder / f"terminal-{terminal}.log", shell, environment=self.environment)
        self.terminals[terminal] = process
        self.addCleanup(process.end)
        self.addCleanup(lambda: print(f"terminal {terminal}: {command}\n{process.log()[-4000:]}"))
        if is_dev:
            process.wait_for("everything is ready")
        if shown is not None:
            until(process.log, lambda printed: agrees(printed, shown), what=f"{command} to print\n{shown}")

    def interrupt(self, terminal: int) -> None:
        process = self.terminals.pop(terminal)
        self.assertIsNone(process.poll(), f"the program in terminal {terminal} has ended before Ctrl-C")
        process.send_signal(signal.SIGINT)
        self.assertIn(process.wait(PATIENCE_SECONDS), INTERRUPTED_STATUSES)

    def provide(self, name: str, *command: object) -> Path:
        """Puts a program on the reader's PATH that runs this command with its arguments."""
        program = self.programs / name
        program.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
        program.chmod(0o755)
        return program

    def provide_test_package(self, kind: str) -> None:
        """Puts the `wheel` or the `npm` package into the folder, where the page has the reader copy it.

        The release's own code packs it, but around a script that calls the binary, which is large and slow to pack.
        """
        script = self.provide("packed-klamm", KLAMM)
        run(sys.executable, "-c", PACK, kind, script, KLAMM, self.folder, folder=ROOT / "deploy")


PACK = """
import dataclasses, pathlib, sys
from artifacts import portable, release

script, klamm, out = map(pathlib.Path, sys.argv[2:])
binary = dataclasses.replace(release.Binary.read(klamm), path=script)
getattr(portable, sys.argv[1])(release.Release(out, out, is_fast=True), binary)
"""
