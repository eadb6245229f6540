"""A temporary memory cgroup below this process's own, with cgroup v1 or v2. No existing cgroup is changed."""

import os
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class MemoryCgroup:
    path: Path
    is_v1: bool

    def set_limit(self, limit_bytes: int) -> None:
        limit = self.path / ("memory.limit_in_bytes" if self.is_v1 else "memory.max")
        if not limit.exists():
            sys.exit(f"{self.path} has no memory controller; cgroup v2 needs it in the parent's cgroup.subtree_control")
        limit.write_text(str(limit_bytes))

        # Swap would hide a node that exceeds the limit.
        swap = self.path / ("memory.swappiness" if self.is_v1 else "memory.swap.max")
        if swap.exists():
            swap.write_text("0")

    def wrapper(self) -> list[object]:
        """Returns a command prefix that joins the cgroup first, so that all of the node's memory counts."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.path / "cgroup.procs"]

    def oom_kill_count(self) -> int:
        events = (self.path / ("memory.oom_control" if self.is_v1 else "memory.events")).read_text()
        return int(dict(line.split() for line in events.splitlines())["oom_kill"])


@contextmanager
def memory_cgroup(limit_bytes: int) -> Iterator[MemoryCgroup]:
    """The caller must end the cgroup's processes before it leaves the block."""
    memberships = Path("/proc/self/cgroup").read_text()
    name = f"klamm-memory-limit-{os.getpid()}"
    if own := re.search(r"^\d+:(?:\w+,)*memory(?:,\w+)*:/(.*)", memberships, re.MULTILINE):
        cgroup = MemoryCgroup(MOUNT / "memory" / own[1] / name, is_v1=True)
    elif own := re.search(r"^0::/(.*)", memberships, re.MULTILINE):
        cgroup = MemoryCgroup(MOUNT / own[1] / name, is_v1=False)
    else:
        sys.exit("this check needs a memory cgroup, but /proc/self/cgroup lists none")

    try:
        cgroup.path.mkdir()
    except OSError as error:
        sys.exit(f"cannot create a memory cgroup, which needs root and a writable {MOUNT}: {error}")
    try:
        cgroup.set_limit(limit_bytes)
        yield cgroup
    finally:
        cgroup.path.rmdir()
