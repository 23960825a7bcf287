"""Simulates the network of a chaos run: a program that forwards, delays or drops packets between the hosts.

    python3 -m harness.network SEED HOSTS

Each host 0, 1, … is a TUN device `host0`, `host1`, … with the address that `address` gives it; the caller
moves the devices to their namespaces. One line of JSON on the standard input is the state of the
network from then on, "from" and "to" being hosts and `null` being all of them:

    [{"from": 1, "to": null, "cut": true}, {"from": null, "to": 2, "delay_ms": 40, "jitter_ms": 20, "loss": 0.05}]

"bytes_max": 1400 drops larger packets. "forget_connections": true drops the packets of TCP connections that were opened
before that line, as a NAT does that has lost its table.

It needs nothing of the kernel but TUN devices (no netem, no packet filter), and its random numbers are seeded.
"""

import fcntl
import heapq
import json
import os
import random
import selectors
import struct
import sys
import time
from collections.abc import Iterable, Sequence

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
MTU = 1500
# Packets under way; what comes beyond them is lost, as in a router's queue.
UNDER_WAY_MAX = 20_000
FIRST_ADDRESS = 10
TCP, SYN, ACK = 6, 0x02, 0x10


def address(host):
    return f"10.77.0.{FIRST_ADDRESS + host}"


def device(host):
    return f"host{host}"


def rules(senders: Iterable[int], receivers: Sequence[int], **effect: object) -> list[dict[str, object]]:
    """One rule with this effect for each pair of different hosts."""
    return [{"from": sender, "to": to, **effect} for sender in senders for to in receivers if sender != to]


def open_device(host):
    file = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", device(host).encode(), IFF_TUN | IFF_NO_PI))
    return file


class Network:
    def __init__(self, seed, hosts):
        self.files = [open_device(host) for host in range(hosts)]
        self.rng = random.Random(seed)
        self.rules = []
        self.under_way = []  # (when, number, to, packet)
        self.carried = 0
        self.last_due = {}
        # Both ends of the TCP connections that were opened under the present rules, if one of them forgets the others.
        self.new_connections: set[frozenset[bytes]] = set()

    def arrived(self, packet):
        """What becomes of a packet is decided as it comes in."""
        if len(packet) < 20 or packet[0] >> 4 != 4:
            return
        source, to = packet[15] - FIRST_ADDRESS, packet[19] - FIRST_ADDRESS
        if not 0 <= to < len(self.files) or len(self.under_way) >= UNDER_WAY_MAX:
            return
        delay_ms = 0
        for rule in self.rules:
            if rule["from"] not in (None, source) or rule["to"] not in (None, to):
                continue
            if rule.get("cut") or self.rng.random() < rule.get("loss", 0):
                return
            if len(packet) > rule.get("bytes_max", MTU) or (rule.get("forget_connections") and self.is_forgotten(packet)):
                return
            delay_ms += rule.get("delay_ms", 0) + self.rng.uniform(0, rule.get("jitter_ms", 0))
        if delay_ms == 0 and not self.under_way:
            return self.deliver(to, packet)
        # What went first arrives first, as on any single wire.
        due = max(time.monotonic() + delay_ms / 1000, self.last_due.get((source, to), 0))
        self.last_due[source, to] = due
        self.carried += 1
        heapq.heappush(self.under_way, (due, self.carried, to, packet))

    def is_forgotten(self, packet: bytes) -> bool:
        if packet[9] != TCP:
            return False
        segment = packet[(packet[0] & 0x0F) * 4 :]
        ends = frozenset([packet[12:16] + segment[:2], packet[16:20] + segment[2:4]])
        if segment[13] & (SYN | ACK) == SYN:
            self.new_connections.add(ends)
        return ends not in self.new_connections

    def deliver(self, to, packet):
        try:
            os.write(self.files[to], packet)
        except OSError:
            pass  # the device is not up yet, or its queue is full: the packet is lost

    def run(self, commands):
        selector = selectors.DefaultSelector()
        for file in [*self.files, commands]:
            selector.register(file, selectors.EVENT_READ)
        while True:
            wait = self.under_way[0][0] - time.monotonic() if self.under_way else None
            for key, _ in selector.select(None if wait is None else max(0, wait)):
                if key.fileobj == commands:
                    line = commands.readline()
                    if not line:
                        return
                    self.rules = json.loads(line)
                    self.new_connections.clear()
                    print("done", flush=True)
                else:
                    self.drain(key.fileobj)
            while self.under_way and self.under_way[0][0] <= time.monotonic():
                _, _, to, packet = heapq.heappop(self.under_way)
                self.deliver(to, packet)

    def drain(self, file):
        for _ in range(64):
            try:
                self.arrived(os.read(file, MTU))
            except OSError:
                return


if __name__ == "__main__":
    network = Network(int(sys.argv[1]), int(sys.argv[2]))
    print("ready", flush=True)
    network.run(sys.stdin)
