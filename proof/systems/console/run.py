"""Walks through the console in the Chromium on PATH.

The example word_count must be built in $KLAMM_STREAMS_EXAMPLES, or else in the folder examples beside $KLAMM.
"""

import argparse
import sys
from pathlib import Path

from console import walk
from console.stage import WORD_COUNT
from harness.launcher import program, scratch, volume_with_room


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--screenshots", type=Path, metavar="DIR", help="save every page in four looks")
    parser.add_argument("--bootstrap-server", help="a new, empty cluster with an authorizer, instead of klamm start")
    parser.add_argument("--only", action="append", metavar="STEP", help="leave the other steps out")
    parser.add_argument("--guarded", action="store_true", help="turn on logins, rights, masks and validation")
    options = parser.parse_args()
    chromium = program("chromium", "apt install chromium")
    if not WORD_COUNT.exists():
        sys.exit("the Streams example is missing: cargo build -p klamm-streams --example word_count")
    walk.run(options, chromium, scratch(volume_with_room()))


if __name__ == "__main__":
    main()
