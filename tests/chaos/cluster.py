"""Runs the YAKt nodes of a chaos run, each in its own network namespace, and provides operations on them."""

import base64
import json
import os
import re
import shutil
import signal
import struct
from http.client import HTTPMessage, HTTPResponse
from typing import Any

import tls_and_login

from harness import frames, network
from harness.cluster import Cluster
from harness.namespaces import Net, namespace
from harness.node import Node, random_cluster_id

KAFKA_PORT, HTTP_PORT = 9093, 5012
FIRST_NODE_ID = 3001
ADD_RAFT_VOTER, REMOVE_RAFT_VOTER = 80, 81
VOTER_CHANGE_SECONDS = 3.0


class ShimControl:
    """What shim.c does to a process from within, as a file that it reads all the time."""

    def __init__(self, path):
        self.path = path
        self.environment = [f"LD_PRELOAD={os.environ['SHIM']}", f"CHAOS_ORDERS={path}"]
        self.write()

    def write(self, clock_off_seconds=0.0, sync_longer_seconds=0.0):
        orders = struct.pack("=qq", int(clock_off_seconds * 1e9), int(sync_longer_seconds * 1e6))
        # In place: the process has the file mapped.
        with open(self.path, "r+b" if os.path.exists(self.path) else "wb") as file:
            file.write(orders)


class ChaosNode(Node):
    """The node on host 1, 2, …, which can also be given a wrong clock and a slow disk, and lose its disk."""

    http_seconds = 2

    def __init__(self, cluster: "ChaosCluster", host: int, settings: dict[str, object]) -> None:
        self.host, self.id, self.cluster_id = host, node_id(host), cluster.id
        self.kafka, self.data = cluster.controller_addresses[self.id], cluster.disk(self.id)
        self.unmounted = self.data + ".unmounted"
        # The number of its starts, and the last one of them in which it responded to a request.
        self.life = self.answered_in = 0
        self.shim = ShimControl(f"{self.data}.orders")
        self.clock_off_seconds = self.sync_longer_seconds = 0.0
        properties = cluster.controller_properties(self.id) | {"yakt.http.writes": "true"}
        # By which the others reach it.
        self.listener, self.port = "CONTROLLER", KAFKA_PORT
        if "controller.listener.names" in settings:
            self.listener, self.port = "LOCKED", tls_and_login.PORT
            properties["listeners"] = f"CONTROLLER://{self.kafka},LOCKED://{network.address(host)}:{self.port}"
            properties["controller.quorum.voters"] = cluster.static_voters().replace(f":{KAFKA_PORT}", f":{self.port}")
        arguments = [cluster.write(str(self.id), properties | settings), "--cluster-id", cluster.id]
        inside = ["ip", "netns", "exec", namespace(host), "env", *self.shim.environment]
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
        self.clock_off_seconds = seconds
        self.shim.write(seconds, self.sync_longer_seconds)

    def disk_is_slow(self, seconds):
        self.sync_longer_seconds = seconds
        self.shim.write(self.clock_off_seconds, seconds)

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
    """The nodes, and hosts for so many brokers behind them."""

    def __init__(self, seed, size, brokers, directory, settings):
        self.net = Net(seed, size + brokers)
        hosts = range(1, size + 1)
        addresses = {node_id(host): f"{network.address(host)}:{KAFKA_PORT}" for host in hosts}
        super().__init__(directory, random_cluster_id(), addresses)
        self.http = {node_id(host): f"{network.address(host)}:{HTTP_PORT}" for host in hosts}
        self.nodes = [ChaosNode(self, host, settings) for host in hosts]
        for node in self.nodes:
            self.controllers[node.id] = node
            node.start()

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
        host = network.address(node.host)
        listener = frames.text(node.listener) + frames.text(host) + struct.pack(">H", node.port) + frames.TAGS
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
        """Undoes all faults: every node runs on its disk, the network is connected, clocks are right and disks are
        fast. The voter set is unchanged."""
        self.net.set([])
        # All at once, as an operator has to do it: one that comes back alone would meet others without a log.
        for node in self.nodes:
            node.mount()
        for node in self.nodes:
            node.clock_is_off(0)
            node.disk_is_slow(0)
            if node.is_started() and node.paused:
                node.resume()
            elif not node.is_started():
                node.start()
