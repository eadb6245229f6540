"""The `klamm` command, which runs the bundled binary."""

import os
import sys

from . import BINARY


def main() -> None:
    os.execv(BINARY, ["klamm", *sys.argv[1:]])


if __name__ == "__main__":
    main()
