"""Machines as network namespaces on one switch. All of this needs root, and nothing of it is seen outside."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from harness.launcher import run
from harness.waiting import until

NEW_NETWORK_AND_MOUNTS = 0x40000000 | 0x20000
# The caller's own address on the switch.
OUTSIDE = "10.0.0.100"


@contextmanager
def process(command: list[Any], **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    child = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, **options)
    try:
        yield child
    finally:
        child.kill()
        child.wait()


def enter_namespaces() -> None:
    """Leaves this network and these mounts for new ones, which have only loopback and the switch."""
    if ctypes.CDLL(None).unshare(NEW_NETWORK_AND_MOUNTS):
        raise RuntimeError("namespaces of its own need root")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "add", "name", "switch", "type", "bridge")
    run("ip", "address", "add", f"{OUTSIDE}/24", "dev", "switch")
    for device in ("lo", "switch"):
        run("ip", "link", "set", "dev", device, "up")


class Machine:
    """A namespace with the address 10.0.0.NUMBER."""

    def __init__(self, stack: ExitStack, number: int) -> None:
        self.id, self.host = number, f"10.0.0.{number}"
        self.holder = stack.enter_context(process(["unshare", "--net", "sleep", "infinity"])).pid
        until(
            lambda: os.readlink(f"/proc/{self.holder}/ns/net") != os.readlink("/proc/self/ns/net"), what="a namespace"
        )
        run("ip", "link", "add", "name", f"node{number}", "type", "veth", "peer", "name", "eth0", "netns", self.holder)
        run("ip", "link", "set", "dev", f"node{number}", "master", "switch", "up")
        run(*self.inside("ip", "address", "add", f"{self.host}/24", "dev", "eth0"))
        for device in ("lo", "eth0"):
            run(*self.inside("ip", "link", "set", "dev", device, "up"))

    def inside(self, *command: object) -> list[object]:
        return ["nsenter", "--target", self.holder, "--net", *command]
