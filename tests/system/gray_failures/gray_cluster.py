"""Three controllers with default settings on hosts 1 to 3, and three brokers and the clients on host 0, which is this process.

The controllers are Apache's if the variable SUBJECT is `kafka`; then JAVA and CLASSPATH must be set. Both kinds get the same
configuration file, and reach each other by host names.
"""

import os
import time
from collections.abc import Callable, Iterable, Mapping

from stand_in_broker import StandInBroker

from harness import frames, network, observer, topic_requests, write_probe
from harness.cluster import Cluster
from harness.namespaces import Net, namespace
from harness.node import YAKT, format_storage
from harness.process import Process
from harness.progress import until
from harness.shim import ShimControl, host_name

# The id of a controller is the number of its host.
NODES, BROKERS, CLIENT_HOST = (1, 2, 3), (101, 102, 103), 0
PORT = 9093
CLUSTER_ID = "Z3JheS1mYWlsdXJlcy0wMQ"
TOPIC_ALREADY_EXISTS = 36
DESCRIBE_SECONDS, REQUEST_SECONDS = 2, 30
# A quorum that has acknowledged no write after this time counts as unavailable.
OUTAGE_SECONDS = 30
# The pause between attempts to write is the resolution of a time: a millisecond, or this part of the time.
PAUSE_SECONDS_MIN, RESOLUTION = 0.001, 0.02


class GrayCluster(Cluster):
    def __init__(self, folder: str, settings: Mapping[str, object]) -> None:
        super().__init__(folder, CLUSTER_ID, {id: f"{network.address(id)}:{PORT}" for id in NODES})
        self.net = Net(0, len(NODES))
        self.shims = {id: ShimControl(f"{self.disk(id)}.orders") for id in NODES}
        self.controllers = {id: self.format_controller(id, settings) for id in NODES}
        self.start_stopped()
        self.stand_ins = [StandInBroker(id, self) for id in BROKERS]
        self.wait_for_brokers()
        self.create_topic(write_probe.TOPIC, 1)

    def format_controller(self, id: int, settings: Mapping[str, object]) -> Process:
        names = {it: f"{host_name(network.address(it))}:{PORT}" for it in NODES}
        properties = {
            "process.roles": "controller",
            "node.id": id,
            "controller.quorum.voters": ",".join(f"{it}@{name}" for it, name in names.items()),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://{self.controller_addresses[id]}",
            "advertised.listeners": f"CONTROLLER://{names[id]}",
            "log.dirs": self.disk(id),
        }
        path = self.write(str(id), {**properties, **settings})
        if os.environ["SUBJECT"] == "kafka":
            java = os.environ["JAVA"].split()
            tool, program, start_pattern = [*java, "kafka.tools.StorageTool"], [*java, "-Xmx512m", "kafka.Kafka"], "Awaiting socket"
        else:
            tool, program, start_pattern = [YAKT], [YAKT, "run"], "is up"
        format_storage(path, self.id, tool=tool)
        command = ["ip", "netns", "exec", namespace(id), *self.shims[id].command_prefix, *program, path]
        return Process(f"controller {id}", command, f"{self.disk(id)}.log", start_pattern)

    def start_stopped(self) -> None:
        for process in self.controllers.values():
            if not process.is_started():
                process.start(wait=False)
        for process in self.controllers.values():
            process.wait_up()

    def wait_for_brokers(self) -> None:
        until("the brokers are unfenced", lambda: all(broker.is_unfenced for broker in self.stand_ins))

    def leadership(self, nodes: Iterable[int] = NODES) -> tuple[int, int, int] | None:
        """Id, epoch and high watermark of the one of these nodes that says that it leads."""
        for id in nodes:
            quorum = observer.describe_quorum(self.controller_addresses[id], DESCRIBE_SECONDS)
            if quorum and quorum[0] == id and quorum[2] >= 0:
                return quorum
        return None

    def leader(self) -> int:
        return until("a controller leads", self.leadership)[0]

    def ask_leader(self, what: str, request: Callable[[frames.Connection], bool]) -> None:
        """Repeats a request until it succeeds."""

        def succeeds() -> bool:
            try:
                connection = frames.Connection(self.controller_addresses[self.leader()], REQUEST_SECONDS)
                with connection.socket:
                    return request(connection)
            except OSError:
                return False

        until(what, succeeds)

    def create_topic(self, name: str, partitions: int) -> None:
        self.ask_leader(
            f"{name} is created",
            lambda it: topic_requests.create(it, name, partitions, len(BROKERS)) in (0, TOPIC_ALREADY_EXISTS),
        )

    def seconds_until_write(self, since: float, nodes: Iterable[int] = NODES, is_large: bool = False) -> float | None:
        """The time from `since` until one of these nodes acknowledges a write that begins now or later."""
        acknowledged: list[float] = []
        probe = write_probe.WriteProbe(
            [self.controller_addresses[id] for id in nodes],
            lambda _begun: acknowledged.append(time.monotonic()),
            is_large=is_large,
            pause_seconds=lambda: max(PAUSE_SECONDS_MIN, RESOLUTION * (time.monotonic() - since)),
        )
        probe.start()
        while not acknowledged and time.monotonic() - since < OUTAGE_SECONDS:
            time.sleep(0.05)
        probe.stop()
        return acknowledged[0] - since if acknowledged else None

    def order_all(self, **orders: float) -> None:
        for shim in self.shims.values():
            shim.change(**orders)

    def set_links(self, some: Iterable[int], others: Iterable[int], **effect: object) -> None:
        """Replaces the state of the network: the packets between these hosts get this effect, in both directions."""
        pairs = {pair for a in some for b in others for pair in ((a, b), (b, a)) if a != b}
        self.net.set([{"from": a, "to": b, **effect} for a, b in pairs])

    def heal(self) -> None:
        self.net.set([])
        for shim in self.shims.values():
            shim.reset()
        self.start_stopped()


def others(node: int) -> list[int]:
    return [id for id in NODES if id != node]
