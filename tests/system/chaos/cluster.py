"""Runs the YAKt nodes of a chaos run, each in its own network namespace, and provides operations on them."""

import base64
import json
import os
import re
import shutil
import signal
import struct
from collections.abc import Callable, Mapping
from http.client import HTTPMessage, HTTPResponse
from typing import Any

import tls_and_login

from harness import frames, network, topic_requests, write_probe
from harness.cluster import Cluster
from harness.namespaces import Net, namespace
from harness.node import Node, random_cluster_id
from harness.progress import until
from harness.shim import ShimControl, host_name

KAFKA_PORT, HTTP_PORT = 9093, 5012
FIRST_NODE_ID = 3001
ADD_RAFT_VOTER, REMOVE_RAFT_VOTER = 80, 81
VOTER_CHANGE_SECONDS = 3.0
# One attempt of a write that prepares or ends a fault, and all attempts.
ATTEMPT_SECONDS, WRITE_SECONDS = 3.0, 60
TOPIC_ALREADY_EXISTS = 36
# A node on two cores has one worker, with which its tasks never run at the same time.
WORKERS = 4


class ChaosNode(Node):
    """The node on host 1, 2, …, which can also be given a wrong clock, a slow disk and slow name resolution, and lose its disk."""

    http_seconds = 2

    def __init__(self, cluster: ChaosCluster, host: int, settings: dict[str, object]) -> None:
        self.host, self.id, self.cluster_id = host, node_id(host), cluster.id
        self.kafka, self.data = cluster.controller_addresses[self.id], cluster.disk(self.id)
        self.unmounted = self.data + ".unmounted"
        # The number of its starts, and the last one of them in which it responded to a request.
        self.life = self.answered_in = 0
        self.shim = ShimControl(f"{self.data}.orders")
        properties = cluster.controller_properties(self.id) | {"yakt.http.writes": "true"}
        # By which the others reach it.
        self.listener, self.advertised_host, self.port = "CONTROLLER", cluster.advertised_host(host), KAFKA_PORT
        if "controller.listener.names" in settings:
            self.listener, self.port = "LOCKED", tls_and_login.PORT
            properties["listeners"] = f"CONTROLLER://{self.kafka},LOCKED://{network.address(host)}:{self.port}"
        voters = (f"{node_id(it)}@{cluster.advertised_host(it)}:{self.port}" for it in cluster.hosts)
        properties["controller.quorum.voters"] = ",".join(voters)
        if cluster.uses_names:
            properties["advertised.listeners"] = f"{self.listener}://{self.advertised_host}:{self.port}"
        arguments = [cluster.write(str(self.id), properties | settings), "--cluster-id", cluster.id]
        inside = ["ip", "netns", "exec", namespace(host), *self.shim.command_prefix, f"TOKIO_WORKER_THREADS={WORKERS}"]
        super().__init__(str(self.id), arguments, f"{self.data}.log", cluster.http[self.id], prefix=inside)

    def start(self, wait: bool = False) -> None:
        self.life += 1
        super().start(wait)

    def check_alive(self) -> None:
        """A fault goes on if the node has exited; `Run.note_exits` reports that."""

    def terminate(self, seconds: float = 30) -> int:
        """Stops the node gracefully, as an operator does; a paused process cannot handle the signal."""
        status = self.stop(seconds)
        # A process that has not installed its SIGTERM handler yet has acknowledged nothing.
        young = status == -signal.SIGTERM and self.answered_in != self.life
        if status != 0 and not young:
            raise SystemExit(f"{self.id} ended with status {status} after SIGTERM, see {self.log}")
        return status

    def clock_is_off(self, seconds):
        self.shim.change(clock_off_seconds=seconds)

    def disk_is_slow(self, seconds):
        self.shim.change(sync_longer_seconds=seconds)

    def is_alive(self) -> bool:
        """Whether it answers over HTTP. Raises OSError if not."""
        self.open("/healthz").close()
        return True

    def wipe(self):
        """Deletes the log, as an operator error would; `meta.properties` remains."""
        for name in os.listdir(self.data):
            path = os.path.join(self.data, name)
            if name == "raft":
                shutil.rmtree(path)
            elif name == "quorum-state" or name.endswith((".checkpoint", ".yakt")):
                os.remove(path)

    def unmount(self):
        """Its disk is not there at the next start, which finds an empty directory in its place."""
        os.rename(self.data, self.unmounted)

    def mount(self):
        """The disk is there again; what was written in its place is lost."""
        if os.path.exists(self.unmounted):
            self.ensure_stopped()
            shutil.rmtree(self.data, ignore_errors=True)
            os.rename(self.unmounted, self.data)

    def directory_id(self):
        with open(os.path.join(self.data, "meta.properties")) as file:
            return re.search(r"^directory\.id=(.*)$", file.read(), re.MULTILINE)[1]

    def open(self, path: str, body: object = None, method: str | None = None) -> HTTPResponse:
        life = self.life
        response = super().open(path, body, method)
        self.answered_in = life
        return response

    def request_json(self, path: str, body: object = None) -> tuple[Any, HTTPMessage]:
        """The JSON of the response, and its headers."""
        with self.open(path, body) as response:
            return json.load(response), response.headers


def node_id(host: int) -> int:
    return FIRST_NODE_ID + host - 1


class ChaosCluster(Cluster):
    """The nodes, and hosts for so many brokers behind them. With `uses_names` the nodes reach each other by host names."""

    def __init__(self, seed, size, brokers, directory, settings, uses_names=False):
        self.net = Net(seed, size + brokers)
        hosts = self.hosts = range(1, size + 1)
        self.client_hosts = [0, *range(size + 1, size + brokers + 1)]
        self.uses_names = uses_names
        self.broker_defaults: dict[str, str] = {}
        addresses = {node_id(host): f"{network.address(host)}:{KAFKA_PORT}" for host in hosts}
        super().__init__(directory, random_cluster_id(), addresses)
        self.http = {node_id(host): f"{network.address(host)}:{HTTP_PORT}" for host in hosts}
        self.nodes = [ChaosNode(self, host, settings) for host in hosts]
        for node in self.nodes:
            self.controllers[node.id] = node
            node.start()

    def advertised_host(self, host: int) -> str:
        return host_name(network.address(host)) if self.uses_names else network.address(host)

    def write_to_any(self, what: str, request: Callable[[frames.Connection], bool]) -> None:
        """Sends a request to one node after the other until it succeeds."""

        def succeeds(node: ChaosNode) -> bool:
            try:
                connection = frames.Connection(node.kafka, ATTEMPT_SECONDS)
                with connection.socket:
                    return request(connection)
            except OSError:
                return False

        until(what, lambda: any(map(succeeds, self.nodes)), WRITE_SECONDS)

    def create_probe_topic(self, broker: int) -> None:
        self.write_to_any(
            "the topic of the probe exists",
            lambda it: frames.create_topic(it, write_probe.TOPIC, [broker]) in (0, TOPIC_ALREADY_EXISTS),
        )

    def set_broker_defaults(self, defaults: Mapping[str, str]) -> None:
        """Replaces the defaults for all brokers that the last call has set."""
        changes = dict.fromkeys(self.broker_defaults) | dict(defaults)
        if changes:
            self.write_to_any("the defaults change", lambda it: topic_requests.set_broker_defaults(it, changes) == 0)
        self.broker_defaults = dict(defaults)

    def leader(self):
        """The leader of the newest term among the reachable nodes, or `None`."""
        best = (-1, None)
        for node in self.nodes:
            if not node.is_started() or node.paused:
                continue
            try:
                told, _ = node.request_json("/get_node_info")
            except (OSError, ValueError):
                continue
            if told["role"] == "leader":
                best = max(best, (told["term"], node), key=lambda pair: pair[0])
        return best[1]

    def voters(self):
        """Node ids and directory ids of the voters, according to the leader; empty without a leader."""
        leader = self.leader()
        try:
            told = leader.request_json("/v1/quorum")[0] if leader else {"voters": []}
        except OSError:
            return {}
        return {voter["id"]: voter["directory_id"] for voter in told["voters"]}

    def all_are_voters(self):
        """Whether the leader knows every node under the identity that it has now."""
        known = self.voters()
        return all(known.get(node.id) == node.directory_id() for node in self.nodes)

    def non_voters(self):
        """Nodes that are not voters; empty without a leader."""
        known = self.voters()
        return [node for node in self.nodes if known and node.id not in known]

    def change_voter(self, key, node):
        """AddRaftVoter or RemoveRaftVoter, as an operator asks the leader; the error code, None without an answer."""
        leader = self.leader()
        if leader is None:
            return None
        listener = frames.text(node.listener) + frames.text(node.advertised_host) + struct.pack(">H", node.port) + frames.TAGS
        identity = struct.pack(">i", node.id) + base64.urlsafe_b64decode(node.directory_id() + "==")
        body = frames.text(node.cluster_id)
        if key == ADD_RAFT_VOTER:
            body += struct.pack(">i", int(VOTER_CHANGE_SECONDS * 1000)) + identity + frames.array([listener])
        else:
            body += identity
        try:
            connection = frames.Connection(leader.kafka, VOTER_CHANGE_SECONDS)
            with connection.socket:
                return connection.call(key, 0, body + frames.TAGS).take("ih")[1]
        except OSError:
            return None

    def add_missing_voters(self):
        """Lets excluded nodes rejoin. Returns whether all nodes are voters."""
        for node in self.non_voters():
            self.change_voter(ADD_RAFT_VOTER, node)
        return self.all_are_voters()

    def heal(self):
        """Undoes all faults: every node runs on its disk, the network is connected, clocks are right, and disks and
        name resolution are fast. The voter set and the defaults for brokers are unchanged."""
        self.net.set([])
        # All at once, as an operator has to do it: one that comes back alone would meet others without a log.
        for node in self.nodes:
            node.mount()
        for node in self.nodes:
            node.shim.reset()
            if node.is_started() and node.paused:
                node.resume()
            elif not node.is_started():
                node.start()
