"""The hosts of a run, on the network of harness.namespaces: their firewalls, and the heartbeats that reach the controllers.

The clients are on host 0, which is this process. All controllers are on host 1, and each broker has its own host.
"""

import re
import socket
import struct
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from harness import frames, network
from harness.namespaces import namespace, on_host
from harness.progress import until
from harness.stock import StockCluster

CONTROLLER_HOST = 1
CONTROLLER_ADDRESS = network.address(CONTROLLER_HOST)
ETH_P_IP = 0x0800
FIN, RST = 0x01, 0x04


def broker_host(broker: int) -> int:
    return CONTROLLER_HOST + broker


def command_prefix(host: int) -> list[str]:
    return ["ip", "netns", "exec", namespace(host)]


def move_to_hosts(cluster: StockCluster) -> None:
    """Moves the nodes of a cluster that is not started from the loopback address to their hosts."""
    for addresses in (cluster.controller_addresses, cluster.broker_addresses):
        for id, address in addresses.items():
            host = broker_host(id) if id in cluster.broker_addresses else CONTROLLER_HOST
            addresses[id] = address.replace("127.0.0.1", network.address(host))
            cluster.command_prefixes[id] = command_prefix(host)
    cluster.at_controllers = ",".join(cluster.controller_addresses.values())
    cluster.at_brokers = ",".join(cluster.broker_addresses.values())


def set_firewall(broker: int, *rules: str, hook: str = "input") -> None:
    """Replaces the rules of a broker's host for TCP packets from the controllers, or to them with the hook "output"."""
    address = "saddr" if hook == "input" else "daddr"
    lines = "".join(f"ip {address} {CONTROLLER_ADDRESS} meta l4proto tcp {rule}\n" for rule in rules)
    ruleset = f"flush ruleset\ntable ip faults {{\nchain rules {{\ntype filter hook {hook} priority 0\n{lines}}}\n}}\n"
    subprocess.run([*command_prefix(broker_host(broker)), "nft", "-f", "-"], input=ruleset, text=True, check=True)


@contextmanager
def redirect_controllers(address: str, destination: str) -> Iterator[Callable[[], int]]:
    """New connections of the controllers to an address reach another one. The result counts these connections."""
    nft = [*command_prefix(CONTROLLER_HOST), "nft"]
    host, port = address.split(":")
    rule = f"ip daddr {host} tcp dport {port} counter dnat to {destination}"
    ruleset = f"table ip faults {{\nchain rules {{\ntype nat hook output priority -100\n{rule}\n}}\n}}\n"
    subprocess.run([*nft, "-f", "-"], input=ruleset, text=True, check=True)
    try:
        yield lambda: int(re.findall(r"packets (\d+)", subprocess.check_output([*nft, "list", "ruleset"], text=True))[0])
    finally:
        subprocess.run([*nft, "flush", "ruleset"], check=True)


def await_heartbeats(brokers: list[int], count: int) -> None:
    """Waits until each of these brokers has sent so many more heartbeats."""
    capture = HeartbeatCapture()
    capture.start()
    until(f"brokers {brokers} send heartbeats", lambda: all(len(capture.heartbeats[id]) >= count for id in brokers))


@dataclass
class Heartbeat:
    time: float
    # The broker's port of the connection.
    port: int


class HeartbeatCapture(threading.Thread):
    """Reads the packets that arrive at the controllers' host, so it works alike for both kinds of controllers."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self.heartbeats: dict[int, list[Heartbeat]] = defaultdict(list)
        # FIN or RST, whichever a broker sent first, by broker and port.
        self.close_flags: dict[tuple[int, int], int] = {}

    def run(self) -> None:
        with on_host(CONTROLLER_HOST), socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as capture:
            capture.bind((network.device(CONTROLLER_HOST), ETH_P_IP))
            while True:
                self.read_packet(capture.recv(network.MTU))

    def read_packet(self, packet: bytes) -> None:
        broker = packet[15] - network.FIRST_ADDRESS - CONTROLLER_HOST
        if packet[9] != socket.IPPROTO_TCP or broker < 1:
            return
        segment = packet[(packet[0] & 0x0F) * 4 :]
        port, header_words, flags = struct.unpack_from(">H10xBB", segment)
        payload = segment[(header_words >> 4) * 4 :]
        if flags & (FIN | RST):
            self.close_flags.setdefault((broker, port), flags & (FIN | RST))
        # A heartbeat is one segment: the size of the request, then its API key.
        if payload[:6] == struct.pack(">ih", len(payload) - 4, frames.BROKER_HEARTBEAT):
            self.heartbeats[broker].append(Heartbeat(time.time(), port))
