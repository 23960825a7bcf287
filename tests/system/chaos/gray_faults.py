"""Injects gray faults, in which something is slow or half broken, and derives the time within which writes must resume."""

import contextlib
import json
import random
import socket
import threading
import time
from collections.abc import Sequence

import cluster as clusters

from harness import network, observer, shim, snapshot_herd
from harness.namespaces import on_host
from harness.progress import note, until

LOOKUP_SECONDS = (0.3, 1.0, 5.0)
ROUND_TRIP_MS = (100, 150, 300)
SYNC_SECONDS = (0.15, 0.4, 1.0)
PACKET_BYTES_MAX = 1_400
# Fewer than the usual limit of open files.
FETCHING_BROKERS = 300
# A node reads the quotas once a second.
QUOTA_SECONDS = 1.5

# The times within which the quorum replaces a leader that is silent, that cannot commit, and whose disk hangs.
SILENT_LEADER_SECONDS, STALLED_LEADER_SECONDS, HUNG_DISK_SECONDS = 1.5, 3.0, 5.0
# For a debug build on a busy machine.
MARGIN_SECONDS = 5.0
# Round trips and syncs, one after another: connections, an election that fails, one that succeeds, and a write.
SEQUENTIAL_STEPS = 10
# After all faults have ended, a connection or a leader can still be stuck.
HEALED_SECONDS = HUNG_DISK_SECONDS + MARGIN_SECONDS

# The names of the methods of `GrayFaults`. The quota comes first, because setting it is a write.
CONDITIONS = (
    "connection_quotas",
    "brokers_fetch_snapshot",
    "slow_dns",
    "failing_dns",
    "long_round_trips",
    "slow_syncs",
    "one_follower_syncs_slowly",
    "forgotten_connections",
    "large_packets_dropped",
    "leaders_disk_hangs",
    "all_disks_hang",
)
# Many conditions show only when a new leader is needed.
LEADER_FAILURES = ("leader_is_killed", "leader_is_silent", "leader_is_isolated")
NAMES = CONDITIONS + LEADER_FAILURES


def draw(rng: random.Random) -> list[str]:
    """One or two conditions, and mostly a failure of the leader."""
    names = rng.sample(CONDITIONS, rng.randint(1, 2))
    return names + rng.sample(LEADER_FAILURES, int(rng.random() < 0.7))


class GrayFaults:
    """The faults that are in force together. Each method in `NAMES` begins one, and returns its size for the log."""

    def __init__(self, cluster: clusters.ChaosCluster, leader: clusters.ChaosNode, rng: random.Random) -> None:
        self.cluster, self.leader, self.rng = cluster, leader, rng
        self.rules: list[dict[str, object]] = []
        self.detection_seconds = self.step_seconds = 0.0
        self.has_working_majority = True

    def begin(self, names: Sequence[str]) -> None:
        for name in sorted(names, key=NAMES.index):
            note(f"{name} ({getattr(self, name)()})")

    def resume_seconds(self) -> float | None:
        """The longest time without an acknowledged write; None if no majority can talk and sync. Name resolution and
        quotas add nothing, because they must have no effect on voters."""
        if not self.has_working_majority:
            return None
        return self.detection_seconds + SEQUENTIAL_STEPS * self.step_seconds + MARGIN_SECONDS

    def connection_quotas(self) -> str:
        """Kafka's way to admit only listed addresses: here those of the clients and the brokers."""
        overrides = ",".join(f"{network.address(host)}:10000" for host in self.cluster.client_hosts)
        self.cluster.set_broker_defaults({"max.connections.per.ip": "0", "max.connections.per.ip.overrides": overrides})
        time.sleep(QUOTA_SECONDS)
        return "the addresses of the nodes are not admitted"

    def brokers_fetch_snapshot(self) -> str:
        """The transfers run beside the other faults, which may end them."""

        def take_snapshot() -> tuple[int, int] | None:
            with contextlib.suppress(OSError), self.leader.open("/v1/snapshots", {}) as response:
                snapshot = json.load(response)
                return snapshot["end_offset"], snapshot["epoch"]
            return None

        snapshot = until("the leader has a snapshot", take_snapshot)
        epoch = until("the leader describes the quorum", lambda: observer.describe_quorum(self.leader.kafka))[1]
        # From the leader's host, because the network program cannot carry so much.
        with on_host(self.leader.host):
            address = (network.address(self.leader.host), clusters.KAFKA_PORT)
            connections = [socket.create_connection(address) for _ in range(FETCHING_BROKERS)]

        def fetch() -> None:
            note(f"{snapshot_herd.fetch_all(connections, epoch, snapshot)} brokers have the snapshot")
            for connection in connections:
                connection.close()

        threading.Thread(target=fetch, daemon=True).start()
        return f"{FETCHING_BROKERS} from {self.leader.id}"

    def slow_dns(self) -> str:
        seconds = self.rng.choice(LOOKUP_SECONDS)
        self.order_all(lookup_longer_seconds=seconds)
        return f"{seconds} s"

    def failing_dns(self) -> str:
        self.order_all(lookups_fail=True)
        return "on all nodes"

    def long_round_trips(self) -> str:
        round_trip_ms = self.rng.choice(ROUND_TRIP_MS)
        self.add_rules(self.cluster.nodes, delay_ms=round_trip_ms / 2)
        self.step_seconds += round_trip_ms / 1000
        return f"{round_trip_ms} ms"

    def slow_syncs(self) -> str:
        seconds = self.rng.choice(SYNC_SECONDS)
        self.order_all(sync_longer_seconds=seconds)
        self.step_seconds += seconds
        return f"{seconds} s"

    def one_follower_syncs_slowly(self) -> str:
        """The other voters measure fast syncs, and must still wait for its vote."""
        follower = self.rng.choice([node for node in self.cluster.nodes if node is not self.leader])
        follower.shim.change(sync_longer_seconds=max(SYNC_SECONDS))
        self.step_seconds += max(SYNC_SECONDS)
        return f"{follower.id}, {max(SYNC_SECONDS)} s"

    def forgotten_connections(self) -> str:
        self.add_rules(self.cluster.nodes, forget_connections=True)
        self.expect_detection(STALLED_LEADER_SECONDS)
        return "between all nodes"

    def large_packets_dropped(self) -> str:
        self.add_rules([self.leader], bytes_max=PACKET_BYTES_MAX)
        self.expect_detection(STALLED_LEADER_SECONDS)
        return f"from {self.leader.id}, above {PACKET_BYTES_MAX} bytes"

    def leaders_disk_hangs(self) -> str:
        self.leader.shim.change(sync_longer_seconds=shim.HANG_SECONDS)
        self.expect_detection(HUNG_DISK_SECONDS)
        return str(self.leader.id)

    def all_disks_hang(self) -> str:
        self.order_all(sync_longer_seconds=shim.HANG_SECONDS)
        self.has_working_majority = False
        return "no write is possible"

    def leader_is_killed(self) -> str:
        self.leader.kill()
        return str(self.leader.id)

    def leader_is_silent(self) -> str:
        if self.leader.is_started():
            self.leader.pause()
        self.expect_detection(SILENT_LEADER_SECONDS)
        return str(self.leader.id)

    def leader_is_isolated(self) -> str:
        """Clients and brokers still reach it."""
        others = [node.host for node in self.cluster.nodes if node is not self.leader]
        self.rules += network.rules(others, [self.leader.host], cut=True)
        self.add_rules([self.leader], cut=True)
        self.expect_detection(SILENT_LEADER_SECONDS)
        return str(self.leader.id)

    def expect_detection(self, seconds: float) -> None:
        # Faults can be detected one after another.
        self.detection_seconds += seconds

    def order_all(self, **orders: float) -> None:
        for node in self.cluster.nodes:
            node.shim.change(**orders)

    def add_rules(self, senders: Sequence[clusters.ChaosNode], **effect: object) -> None:
        """Changes what happens to the packets that these nodes send to the other nodes."""
        self.rules += network.rules([it.host for it in senders], [it.host for it in self.cluster.nodes], **effect)
        self.cluster.net.set(self.rules)
