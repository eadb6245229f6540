"""Walks through the console in the Chromium on PATH. Installs its driver, Playwright, on the first run."""

import argparse
import importlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

DRIVER = ["playwright==1.66.1", "greenlet==3.5.6"]


def install_driver() -> None:
    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "klamm-browser"
    folder = cache / f"{DRIVER[0].replace('==', '-')}-{sys.implementation.cache_tag}"
    if not folder.exists():
        partial = f"{folder}.{os.getpid()}"
        subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--target", partial, *DRIVER], check=True)
        os.rename(partial, folder)
    sys.path.insert(0, str(folder))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("klamm", type=Path, help="the binary; examples/word_count must be built beside it")
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="save every page in four looks")
    parser.add_argument("--bootstrap-server", help="a new, empty cluster with an authorizer, instead of klamm start")
    parser.add_argument("--only", action="append", metavar="STEP", help="leave the other steps out")
    options = parser.parse_args()
    chromium = shutil.which("chromium") or sys.exit("chromium is not on PATH: apt-get install chromium")
    if not (options.klamm.resolve().parent / "examples/word_count").exists():
        sys.exit("the Streams example is missing: cargo build -p klamm-streams --example word_count")
    install_driver()
    sys.dont_write_bytecode = True
    with tempfile.TemporaryDirectory() as folder:
        importlib.import_module("console.walk").run(options, chromium, Path(folder))


if __name__ == "__main__":
    main()
