"""Makes the profile that guides the compiler: a binary counts its branches while it serves a load."""

import hashlib
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

from . import training
from .release import Failure, output


def merger() -> Path:
    """Returns the `llvm-profdata` whose files this rustc reads: rustup's, or one of the same LLVM on the PATH."""
    bundled = libraries().parent / "bin/llvm-profdata"
    if bundled.is_file():
        return bundled
    wanted = llvm_version(output("rustc", "-vV"))
    for name in [f"llvm-profdata-{wanted}", "llvm-profdata"]:
        if (found := shutil.which(name)) and llvm_version(output(found, "--version")) == wanted:
            return Path(found)
    raise Failure(
        f"the profile-guided build needs llvm-profdata of LLVM {wanted}; "
        "run `rustup component add llvm-tools`, or build with --plain"
    )


def llvm_version(text: str) -> str:
    return "".join(re.findall(r"LLVM version:? (\d+)", text)[:1])


def libraries() -> Path:
    return Path(output("rustc", "--print", "target-libdir").strip())


def guided_crates() -> list[str]:
    """Returns the broker and all that it is made of. Nothing else runs in the training."""
    tree = ["cargo", "tree", "--locked", "--package", "klamm-broker", "--edges", "normal", "--prefix", "none"]
    return sorted({line.split()[0] for line in output(*tree, "--format", "{lib}").splitlines()})


def runtime(folder: Path) -> list[Path]:
    """Unpacks the objects that write the counts at the end of a program.

    They are this machine's, since a standard library that is built from its sources has none.
    """
    archive = next(libraries().glob("libprofiler_builtins-*.rlib"), None)
    if not archive:
        raise Failure(f"{libraries()} has no runtime for profiles; install Rust with rustup, or build with --plain")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    output("ar", "x", archive, folder=folder)
    objects = sorted(folder.glob("*InstrProfiling*.o"))
    for each in objects:
        # This is their only call that glibc has and musl lacks.
        output("objcopy", "--redefine-sym", "__strdup=strdup", each)
    return objects


def profile(counting: Path, folder: Path) -> Path:
    """Returns the profile of a binary that counts. It is kept, so that the same sources are compiled only once."""
    digest = hashlib.sha256(counting.read_bytes() + Path(training.__file__).read_bytes()).hexdigest()[:16]
    merged = folder / f"{digest}.profdata"
    if not merged.exists():
        with tempfile.TemporaryDirectory(prefix="training-", dir=folder) as work:
            try:
                counts = training.run(counting, Path(work))
            except (BrokenPipeError, subprocess.TimeoutExpired) as error:
                raise training.Klamm(counting, Path(work)).failure(f"a program ended or hung: {error}") from error
            # Functions that never ran are left out. With counts of zero, they would be compiled as cold.
            output(merger(), "merge", "--sparse", "--output", Path(work, merged.name), *counts)
            Path(work, merged.name).rename(merged)
    return merged


def check_that_it_guided(used: Path, built: Path) -> None:
    """Fails unless the broker's code has counts. rustc says nothing of a profile whose symbols do not fit."""
    inputs = [path for path in built.glob("build/klamm-broker/*/out/klamm_broker-*.d") if used.name in path.read_text()]
    brokers = [path.with_name(f"lib{path.stem}.rlib") for path in inputs]
    if not brokers or not all(b"function_entry_count" in broker.read_bytes() for broker in brokers):
        raise Failure(f"the profile {used} does not fit the build; remove {built}, or build with --plain")
