#!/usr/bin/env python3
"""Stands between Cargo and rustc in the two builds of a profile-guided binary.

A profile fits only a build with the same symbol names, and Cargo derives those from its settings. So both builds
have the same settings, and their differences are made here. Cargo's own flags for profiles would also reach the
compiler of C.
"""

import json
import os
import sys
from dataclasses import asdict, dataclass, field

VARIABLE = "KLAMM_RUSTC_PLAN"
LINK_TIME_FLAGS = {"lto", "lto=fat", "linker-plugin-lto"}


@dataclass(frozen=True)
class Plan:
    """What one of the builds does to its crates. Without a profile, it is the build that counts."""

    guided: list[str]
    profile: str | None = None
    runtime: list[str] = field(default_factory=list)

    def environment(self) -> dict[str, str]:
        return {"RUSTC_WRAPPER": __file__, VARIABLE: json.dumps(asdict(self))}

    def apply(self, command: list[str], crate: str) -> list[str]:
        is_standard = "force-unstable-if-unmarked" in command
        is_guided = crate in self.guided and not is_standard
        if self.profile:
            return [*command, f"-Cprofile-use={self.profile}"] if is_guided else command
        command = [*without_link_time_flags(command), "-Cembed-bitcode=no"]
        if is_guided:
            return [*command, "-Cprofile-generate", "-Zno-profiler-runtime"]
        if is_standard:
            return command
        # Nothing is counted in the other crates, so they are compiled as quickly as possible.
        return [*command, "-Copt-level=0", "-Cdebug-assertions=no", *(f"-Clink-arg={it}" for it in self.runtime)]


def without_link_time_flags(command: list[str]) -> list[str]:
    kept: list[str] = []
    for word in command:
        if word in LINK_TIME_FLAGS and kept[-1:] == ["-C"]:
            kept.pop()
        else:
            kept.append(word)
    return kept


def main() -> None:
    command, crate = sys.argv[1:], os.environ.get("CARGO_CRATE_NAME")
    # Build scripts and macros have no target, and the probes of build scripts have no crate.
    if crate and "--target" in command:
        command = Plan(**json.loads(os.environ[VARIABLE])).apply(command, crate)
        # Only the build that counts needs this, but it also changes how symbols are named.
        os.environ["RUSTC_BOOTSTRAP"] = "1"
    os.execvp(command[0], command)


if __name__ == "__main__":
    main()
