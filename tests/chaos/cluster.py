"""Runs the YAKt nodes of a chaos run, each in its own network namespace, and provides operations on them."""

import base64
import json
import os
import re
import shutil
import signal
import struct
import subprocess
import time
import urllib.request

import tls_and_login

from harness import frames, network
from harness.namespaces import Net, namespace

KAFKA_PORT, HTTP_PORT = 9093, 5012
FIRST_NODE_ID = 3001
HTTP_SECONDS = 2
READY_SECONDS = 5
ADD_RAFT_VOTER, REMOVE_RAFT_VOTER = 80, 81
VOTER_CHANGE_SECONDS = 3.0


class Orders:
    """What shim.c does to a process from within, as a file that it reads all the time."""

    def __init__(self, path):
        self.path = path
        self.environment = [f"LD_PRELOAD={os.environ['SHIM']}", f"CHAOS_ORDERS={path}"]
        self.give()

    def give(self, clock_off_seconds=0.0, sync_longer_seconds=0.0):
        orders = struct.pack("=qq", int(clock_off_seconds * 1e9), int(sync_longer_seconds * 1e6))
        # In place: the process has the file mapped.
        with open(self.path, "r+b" if os.path.exists(self.path) else "wb") as file:
            file.write(orders)


class Node:
    """Host 1, 2, …: a node that can be started, killed, stopped for a while, given a wrong clock and a slow disk."""

    def __init__(self, host, hosts, directory, cluster_id, settings):
        self.host, self.id = host, FIRST_NODE_ID + host - 1
        self.kafka = f"{network.address(host)}:{KAFKA_PORT}"
        self.http = f"http://{network.address(host)}:{HTTP_PORT}"
        self.log = os.path.join(directory, f"{self.id}.log")
        self.file = os.path.join(directory, f"{self.id}.properties")
        self.data = os.path.join(directory, str(self.id))
        self.unmounted = self.data + ".unmounted"
        self.cluster_id = cluster_id
        self.process, self.paused, self.life = None, False, 0
        # Another release takes its place in upgrade.py.
        self.program = os.environ["YAKT"]
        # The last incarnation in which it answered a request.
        self.answered_in = 0
        self.orders = Orders(os.path.join(directory, f"{self.id}.orders"))
        self.clock_off_seconds = self.sync_longer_seconds = 0.0
        listeners, port = f"CONTROLLER://{self.kafka}", KAFKA_PORT
        # By which the others reach it.
        self.listener = "CONTROLLER"
        if "controller.listener.names" in settings:
            self.listener, port = "LOCKED", tls_and_login.PORT
            listeners += f",LOCKED://{network.address(host)}:{port}"
        self.port = port
        voters = ",".join(f"{FIRST_NODE_ID + other - 1}@{network.address(other)}:{port}" for other in hosts)
        own = {
            "process.roles": "controller",
            "node.id": self.id,
            "controller.quorum.voters": voters,
            "controller.listener.names": "CONTROLLER",
            "listeners": listeners,
            "log.dirs": self.data,
            "yakt.http.listeners": self.http,
            "yakt.http.writes": "true",
        }
        with open(self.file, "w") as file:
            file.writelines(f"{key}={value}\n" for key, value in {**own, **settings}.items())

    def start(self):
        inside = ["ip", "netns", "exec", namespace(self.host), "env", *self.orders.environment]
        command = [*inside, self.program, "run", self.file, "--cluster-id", self.cluster_id]
        self.life += 1
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.paused = False

    def runs(self):
        return self.process is not None

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process = None

    def terminate(self):
        """Stops the node gracefully, as an operator does; a paused process cannot handle the signal."""
        self.process.send_signal(signal.SIGTERM)
        status = self.process.wait(30)
        self.process = None
        # A process that has not installed its SIGTERM handler yet has acknowledged nothing.
        young = status == -signal.SIGTERM and self.answered_in != self.life
        if status != 0 and not young:
            raise SystemExit(f"{self.id} ended with status {status} after SIGTERM, see {self.log}")

    def clock_is_off(self, seconds):
        self.clock_off_seconds = seconds
        self.orders.give(seconds, self.sync_longer_seconds)

    def disk_is_slow(self, seconds):
        self.sync_longer_seconds = seconds
        self.orders.give(self.clock_off_seconds, seconds)

    def is_ready(self):
        try:
            return self.ask("/readyz") is not None
        except OSError:
            return False

    def wait_ready(self):
        """Waits, but not for ever: its quorum may be gone."""
        deadline = time.monotonic() + READY_SECONDS
        while not self.is_ready() and time.monotonic() < deadline:
            time.sleep(0.05)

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
            if self.runs():
                self.kill()
            shutil.rmtree(self.data, ignore_errors=True)
            os.rename(self.unmounted, self.data)

    def directory_id(self):
        with open(os.path.join(self.data, "meta.properties")) as file:
            return re.search(r"^directory\.id=(.*)$", file.read(), re.MULTILINE)[1]

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        self.paused = True

    def resume(self):
        self.process.send_signal(signal.SIGCONT)
        self.paused = False

    def died(self):
        """The status it ended with by itself, if it has."""
        return None if self.process is None else self.process.poll()

    def ask(self, path, body=None):
        """JSON over HTTP, and the headers; OSError where there is no answer, HTTPError where it is a no."""
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.http + path, data, {"Content-Type": "application/json"})
        life = self.life
        with urllib.request.urlopen(request, timeout=HTTP_SECONDS) as answer:
            self.answered_in = life
            return json.load(answer), answer.headers


class Cluster:
    """The nodes, and hosts for so many brokers behind them."""

    def __init__(self, seed, size, brokers, directory, settings):
        self.net = Net(seed, size + brokers)
        cluster_id = subprocess.run([os.environ["YAKT"], "random-uuid"], check=True, capture_output=True, text=True)
        hosts = range(1, size + 1)
        self.nodes = [Node(host, hosts, directory, cluster_id.stdout.strip(), settings) for host in hosts]
        for node in self.nodes:
            node.start()

    def leader(self):
        """The leader of the newest term among the reachable nodes, or `None`."""
        best = (-1, None)
        for node in self.nodes:
            if not node.runs() or node.paused:
                continue
            try:
                told, _ = node.ask("/get_node_info")
            except (OSError, ValueError):
                continue
            if told["role"] == "leader":
                best = max(best, (told["term"], node), key=lambda pair: pair[0])
        return best[1]

    def voters(self):
        """Node ids and directory ids of the voters, according to the leader; empty without a leader."""
        leader = self.leader()
        try:
            told = leader.ask("/v1/quorum")[0] if leader else {"voters": []}
        except OSError:
            return {}
        return {voter["id"]: voter["directory_id"] for voter in told["voters"]}

    def all_vote(self):
        """Whether the leader knows every node under the identity that it has now."""
        known = self.voters()
        return all(known.get(node.id) == node.directory_id() for node in self.nodes)

    def left_out(self):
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

    def let_all_vote(self):
        """Lets excluded nodes rejoin. Returns whether all nodes are voters."""
        for node in self.left_out():
            self.change_voter(ADD_RAFT_VOTER, node)
        return self.all_vote()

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
            if node.runs() and node.paused:
                node.resume()
            elif not node.runs():
                node.start()
