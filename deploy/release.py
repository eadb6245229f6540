#!/usr/bin/env python3
"""Makes Klamm's release artifacts: archives, the image, packages, the test packages and the chart."""

import argparse
import hashlib
import platform
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from artifacts import compiler, image, licences, packages, portable
from artifacts.release import ROOT, Binary, Failure, Release

Maker = Callable[[Release, Binary], Path]
FOR_ALL_SYSTEMS: dict[str, Maker] = {"archive": portable.archive, "wheel": portable.wheel, "npm": portable.npm}
FOR_LINUX: dict[str, Maker] = {"image": image.image, "deb": packages.deb, "rpm": packages.rpm}
KINDS = [*FOR_ALL_SYSTEMS, *FOR_LINUX, "chart"]
PROGRAMS = {"image": ["apt-get", "dpkg-deb"], "deb": ["dpkg-deb"], "rpm": ["rpmbuild"]}


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=f"{', '.join(KINDS)}; all where none is named")
    source = parser.add_mutually_exclusive_group()
    source.add_argument(
        "--arch", action="append", choices=compiler.ARCHITECTURES, help="a static Linux binary to build (default: both)"
    )
    source.add_argument("--native", action="store_true", help="build for this machine with its own C compiler")
    source.add_argument("--binary", action="append", type=Path, help="pack this binary and compile nothing")
    parser.add_argument("--rust-src", type=Path, help="Rust's folder `library`, for targets that rustup lacks")
    parser.add_argument("--out", type=Path, default=ROOT / "dist", help="the folder of the artifacts (default: dist)")
    parser.add_argument("--plain", action="store_true", help="no link-time or profile-guided optimisation")
    parser.add_argument("--fast", action="store_true", help="compress quickly, into larger files")
    parsed = parser.parse_args()
    for kind in parsed.kinds:
        if kind not in KINDS:
            parser.error(f"there is no artifact {kind}; there are {', '.join(KINDS)}")
    return parsed


def check_programs(kinds: list[str]) -> None:
    """Fails before the long build if an artifact cannot be packed after it."""
    for kind in kinds:
        for program in PROGRAMS.get(kind, []):
            if not shutil.which(program):
                raise Failure(f"the artifact {kind} needs the program {program}; install it, or name other artifacts")


def check_emulator(architectures: list[str]) -> None:
    """Fails before the long build if none of its binaries could print the completions."""
    if platform.machine() not in architectures and not any(shutil.which(f"qemu-{it}") for it in architectures):
        raise Failure("no binary would run on this machine to print its completions; install qemu-user")


def binaries(given: argparse.Namespace, work: Path) -> list[Binary]:
    if given.binary:
        paths = given.binary
    elif given.native:
        paths = [compiler.native()]
    else:
        architectures = list(dict.fromkeys(given.arch or compiler.ARCHITECTURES))
        check_emulator(architectures)
        paths = compiler.static(architectures, given.rust_src, given.plain)
    found = [Binary.stripped(path, work / f"binary-{number}") for number, path in enumerate(paths)]
    if len({binary.platform for binary in found}) < len(found):
        raise Failure("two binaries are for the same system and processor")
    return found


def write_checksums(out: Path) -> None:
    """Lists all artifacts in the folder, also those of earlier runs."""
    files = sorted(path for path in out.glob("klamm*") if path.is_file())
    lines = [f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in files]
    (out / "SHA256SUMS").write_text("".join(lines))


def make(given: argparse.Namespace, work: Path) -> None:
    kinds = given.kinds or [kind for kind in KINDS if sys.platform == "linux" or kind not in FOR_LINUX]
    check_programs(kinds)
    given.out.mkdir(parents=True, exist_ok=True)
    release = Release(given.out.resolve(), work, given.fast)
    if "chart" in kinds:
        report(portable.chart(release))
    makers = {kind: maker for kind, maker in (FOR_ALL_SYSTEMS | FOR_LINUX).items() if kind in kinds}
    if makers:
        release.binaries = binaries(given, work)
        report(licences.write(release))
    for binary in release.binaries:
        for kind, maker in makers.items():
            if kind in FOR_LINUX and binary.system != "linux":
                raise Failure(f"the artifact {kind} needs a binary for Linux, and this one is for {binary.system}")
            report(maker(release, binary))
    write_checksums(release.out)


def report(artifact: Path) -> None:
    print(f"{artifact.stat().st_size / 1e6:6.1f} MB  {artifact}", flush=True)


def main() -> None:
    given = options()
    try:
        with tempfile.TemporaryDirectory(prefix="klamm-release-") as work:
            make(given, Path(work))
    except (Failure, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"release: {error}")


if __name__ == "__main__":
    main()
