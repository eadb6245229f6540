"""The inputs that all artifacts share: the version, the binaries, and the files that go with a binary."""

import os
import platform
import re
import shutil
import struct
import subprocess
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path

from .files import File, Tree

ROOT = Path(__file__).resolve().parents[2]
DEPLOY = ROOT / "deploy"
SUMMARY = "Apache Kafka, rebuilt: a broker and its tools in one binary"

ELF_MACHINES = {62: "x86_64", 183: "aarch64"}
MACH_O_PROCESSORS = {0x01000007: "x86_64", 0x0100000C: "aarch64"}
PT_INTERP = 3
# A binary with packed relocations asks glibc for this version, whose name has no number.
PACKED_RELOCATIONS_VERSION = b"\0GLIBC_ABI_DT_RELR\0"
PACKED_RELOCATIONS_GLIBC_MINOR = 36
COMPLETIONS = {
    "bash": "bash-completion/completions/klamm",
    "zsh": "zsh/site-functions/_klamm",
    "fish": "fish/vendor_completions.d/klamm.fish",
}


class Failure(Exception):
    """A release cannot be made, for a reason that its user can mend."""


def output(*command: str | Path, folder: Path = ROOT) -> str:
    """Returns what a command prints. Its errors go to the terminal."""
    return subprocess.run(command, cwd=folder, check=True, text=True, stdout=subprocess.PIPE).stdout


@dataclass(frozen=True)
class Binary:
    """A `klamm` program, and what its own header says of it."""

    path: Path
    system: str
    architecture: str
    is_static: bool

    @staticmethod
    def read(path: Path) -> Binary:
        with path.open("rb") as file:
            head = file.read(4096).ljust(4096, b"\0")
        if head.startswith(b"\x7fELF\x02\x01") and (machine := ELF_MACHINES.get(int.from_bytes(head[18:20], "little"))):
            (start,), (size, count) = struct.unpack_from("<Q", head, 32), struct.unpack_from("<HH", head, 54)
            kinds = [int.from_bytes(head[at : at + 4], "little") for at in range(start, start + size * count, size)]
            return Binary(path, "linux", machine, PT_INTERP not in kinds)
        processor = MACH_O_PROCESSORS.get(int.from_bytes(head[4:8], "little"))
        if head.startswith(b"\xcf\xfa\xed\xfe") and processor:
            return Binary(path, "macos", processor, False)
        raise Failure(f"{path} is no program for Linux or macOS on x86_64 or aarch64")

    @staticmethod
    def stripped(path: Path, folder: Path) -> Binary:
        """Returns a copy without symbols. A binary of another processor is copied as it is."""
        is_native = Binary.read(path).is_native
        folder.mkdir()
        copy = folder / "klamm"
        shutil.copyfile(path, copy)
        copy.chmod(0o755)
        if is_native:
            output("strip", copy)
        return Binary.read(copy)

    @property
    def platform(self) -> str:
        return f"{self.system}-{self.architecture}"

    @property
    def debian_architecture(self) -> str:
        return {"x86_64": "amd64", "aarch64": "arm64"}[self.architecture]

    @property
    def is_native(self) -> bool:
        host = f"{platform.system()}-{platform.machine()}".lower()
        return self.platform == host.replace("darwin", "macos").replace("arm64", "aarch64")

    @property
    def file(self) -> File:
        return File(self.path.read_bytes(), 0o755)

    @property
    def glibc(self) -> str | None:
        """Returns the oldest glibc that runs the binary, or `None` if it needs none."""
        if self.is_static:
            return None
        content = self.path.read_bytes()
        minors = [int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)(?=\0)", content)]
        if PACKED_RELOCATIONS_VERSION in content:
            minors.append(PACKED_RELOCATIONS_GLIBC_MINOR)
        return f"2.{max(minors)}" if minors else None


@dataclass
class Release:
    """One run of release.py."""

    out: Path
    work: Path
    is_fast: bool
    binaries: list[Binary] = field(default_factory=list)
    notices: Tree = field(default_factory=dict)

    @cached_property
    def version(self) -> str:
        return self.manifest_value("version")

    @staticmethod
    def manifest_value(name: str) -> str:
        return str(re.findall(f'^{name} = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0])

    @cached_property
    def time(self) -> int:
        """Returns the time of all packed files: the last commit's, so that one binary always packs alike."""
        fixed = os.environ.get("SOURCE_DATE_EPOCH")
        asked = subprocess.run(["git", "log", "-1", "--format=%ct"], cwd=ROOT, check=False, capture_output=True)
        return int(fixed or asked.stdout or (ROOT / "Cargo.toml").stat().st_mtime)

    @property
    def level(self) -> int:
        return 1 if self.is_fast else 9

    def klamm(self, *arguments: str) -> str:
        """Returns what one of the binaries prints, under emulation if none is for this machine."""
        for binary in self.binaries:
            if binary.is_native:
                return output(binary.path, *arguments)
        for binary in self.binaries:
            if emulator := shutil.which(f"qemu-{binary.architecture}"):
                return output(emulator, binary.path, *arguments)
        raise Failure(
            "no binary runs on this machine to print its completions; add one that does, or install qemu-user"
        )

    @cached_property
    def completions(self) -> Tree:
        """Returns the shells' completion scripts, by their paths below `share`."""
        return {path: File.of_text(self.klamm("completions", shell)) for shell, path in COMPLETIONS.items()}
