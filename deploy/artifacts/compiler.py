"""Compiles the binary with all connectors: statically for Linux, or natively for this machine.

Static builds link musl, and Zig compiles their C code, so one machine builds for both processors.
They are optimised at link time, and the one that this machine can run also with a profile (decision 012).
"""

import json
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

from . import guidance
from .release import DEPLOY, ROOT, Failure, output
from .rustc_wrapper import Plan

ARCHITECTURES = ["x86_64", "aarch64"]
KLAMM = ["--release", "--locked", "--package", "klamm", "--bin", "klamm", "--features", "all-connectors"]
# The level of the last crate is the level at link time, and one for size would vectorise no loop of any crate.
LINK_TIME = ["--config", 'profile.release.lto="fat"', "--config", "profile.release.package.klamm.opt-level=3"]


def native() -> Path:
    subprocess.run(["cargo", "build", *KLAMM], cwd=ROOT, check=True)
    return target_folder(ROOT) / "release/klamm"


def static(architectures: list[str], rust_src: Path | None, is_plain: bool) -> list[Path]:
    triples = [f"{architecture}-unknown-linux-musl" for architecture in architectures]
    # All that the builds need is looked for first, so that the last cannot fail for it after the first has run.
    sources = None if all(map(is_installed, triples)) else standard_library(rust_src, triples)
    if is_plain:
        return [cross_compile(KLAMM, triple, sources, {}) for triple in triples]
    own = f"{platform.machine()}-unknown-linux-musl" if sys.platform == "linux" else None
    if own in triples:
        guidance.merger()
    return [
        guided(triple, sources) if triple == own else cross_compile(KLAMM + LINK_TIME, triple, sources, {})
        for triple in triples
    ]


def guided(triple: str, sources: Path | None) -> Path:
    """Builds a binary that counts, trains it, and builds again with its profile."""

    def build(name: str, plan: Plan) -> Path:
        # Cargo does not see the plan. A flag of its own keeps each build's files apart, and changes no symbol.
        flags = f'{os.environ.get("RUSTFLAGS", "")} --cfg=klamm_build="{name}"'
        return cross_compile(KLAMM + LINK_TIME, triple, sources, plan.environment() | {"RUSTFLAGS": flags})

    folder, crates = target_folder(ROOT) / triple / "profiles", guidance.guided_crates()
    runtime = [str(path) for path in guidance.runtime(folder / "runtime")]
    profile = guidance.profile(build("counting", Plan(crates, runtime=runtime)), folder)
    binary = build(profile.stem, Plan(crates, profile=str(profile)))
    guidance.check_that_it_guided(profile, binary.parent)
    return binary


def cross_compile(selection: list[str], triple: str, sources: Path | None, variables: dict[str, str]) -> Path:
    """Builds the binary for a musl target, and returns its path."""
    target = target_folder(ROOT)
    environment = os.environ | variables
    environment["PATH"] = f"{zig(target)}{os.pathsep}{os.environ['PATH']}"
    # The machine's `strip` does not know the other processor.
    environment["CARGO_PROFILE_RELEASE_STRIP"] = "symbols"
    command = ["cargo-zigbuild", "rustc", *selection, "--target", triple]
    if not is_installed(triple):
        # Connect and Streams catch the panics of their tasks, so the library is built with unwinding.
        command += ["-Zbuild-std=std,panic_unwind", "--", "-C", "link-self-contained=no"]
        environment |= {"RUSTC_BOOTSTRAP": "1", "__CARGO_TESTS_ONLY_SRC_ROOT": str(sources)}
    subprocess.run(command, cwd=ROOT, env=environment, check=True)
    return target / triple / "release/klamm"


def is_installed(triple: str) -> bool:
    return Path(output("rustc", "--print", "target-libdir", "--target", triple).strip()).is_dir()


def standard_library(given: Path | None, triples: list[str]) -> Path:
    folder = given or Path(output("rustc", "--print", "sysroot").strip(), "lib/rustlib/src/rust/library")
    if not (folder / "std/Cargo.toml").is_file():
        raise Failure(
            f"a target is not installed, and {folder} does not have the sources to build it from; "
            f"run `rustup target add {' '.join(triples)}`, or give --rust-src"
        )
    return folder.resolve()


def target_folder(project: Path) -> Path:
    metadata = output("cargo", "metadata", "--no-deps", "--format-version", "1", folder=project)
    return Path(json.loads(metadata)["target_directory"])


def zig(target: Path) -> Path:
    """Returns the folder with Zig and cargo-zigbuild, which are installed at the first call."""
    folder, wanted = target / "tools/zig", DEPLOY / "requirements.txt"
    installed = folder / wanted.name
    if not installed.exists() or installed.read_text() != wanted.read_text():
        output(sys.executable, "-m", "venv", "--clear", folder)
        output(folder / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", wanted)
        shutil.copyfile(wanted, installed)
    return folder / "bin"
