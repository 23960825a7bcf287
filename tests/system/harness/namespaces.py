"""Hosts that are network namespaces, connected by the program in network.py."""

import ctypes
import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import IO

from harness import network

CLONE_NEWNET = 0x4000_0000


def run(*command):
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class Net:
    """The network program, and the last state sent to it. Host 0 is this process."""

    def __init__(self, seed, hosts):
        command = [sys.executable, "-m", "harness.network", str(seed), str(hosts + 1)]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.process.stdout.readline()
        run("ip", "link", "set", "lo", "up")
        for host in range(hosts + 1):
            inside = []
            if host > 0:
                run("ip", "netns", "add", namespace(host))
                run("ip", "link", "set", network.device(host), "netns", namespace(host))
                inside = ["-n", namespace(host)]
                run("ip", *inside, "link", "set", "lo", "up")
            run("ip", *inside, "addr", "add", network.address(host) + "/24", "dev", network.device(host))
            run("ip", *inside, "link", "set", network.device(host), "up")

    def set(self, rules):
        self.process.stdin.write(json.dumps(rules) + "\n")
        self.process.stdin.flush()
        self.process.stdout.readline()


def namespace(host):
    return f"node{host}"


@contextmanager
def on_host(host: int) -> Iterator[None]:
    """Moves this thread to a host. The sockets that it opens there stay there."""
    with open("/proc/thread-self/ns/net") as before, open(f"/run/netns/{namespace(host)}") as wanted:
        enter_namespace(wanted)
        try:
            yield
        finally:
            enter_namespace(before)


def enter_namespace(file: IO[str]) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns failed")
