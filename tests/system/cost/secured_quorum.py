"""Three controllers with TLS, logins and ACLs, and the clients of the crowds."""

import json
import math
import os
import select
import socket
import ssl
import struct
import threading
import time
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from cost.clusters import PLAIN_LOGIN_MODULE
from cost.meter import worker_clock
from harness import frames
from harness.certificates import Authority
from harness.cluster import Cluster, free_address
from harness.frames import TAGS, array, text
from harness.node import open_http, operator_login, random_cluster_id
from harness.progress import until

METADATA, SASL_HANDSHAKE, CREATE_ACLS, SASL_AUTHENTICATE = 3, 17, 30, 36
TOPIC, LITERAL, PREFIXED, ALLOW = 2, 3, 4, 3
READ, WRITE, DESCRIBE = 3, 4, 8
START_SECONDS = 60
# No request that builds the cluster has more partitions or ACLs.
ELEMENTS_MAX = 5_000
HEARTBEAT_INTERVAL_SECONDS, SAMPLE_INTERVAL_MS = 0.02, 3


class SecuredQuorum(Cluster):
    """`admin` is a super user. `app` has only the ACLs that a crowd gives it. Each node has one worker."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, random_cluster_id(), {id: free_address() for id in (3001, 3002, 3003)})
        authority = Authority(str(folder / "certificates"))
        self.tls = ssl.create_default_context(cafile=authority.file)
        login = 'username="admin" password="admin" user_admin="admin" user_app="app"'
        self.properties = {
            "listener.security.protocol.map": "CONTROLLER:SASL_SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": authority.sign("node", "/CN=controller"),
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": authority.file,
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f"{PLAIN_LOGIN_MODULE} required {login};",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin",
        }

    def start(self) -> None:
        os.environ["TOKIO_WORKER_THREADS"] = "1"
        nodes = [self.declare_controller(id, self.properties) for id in self.controller_addresses]
        for node in nodes:
            node.start(wait=False)
        until("the quorum is ready", lambda: all(node.is_ready() for node in nodes), START_SECONDS)
        self.leader, self.epoch = self.leadership()
        self.pid = self.controllers[self.leader].popen().pid
        for id in (1, 2, 3):
            fields = {"brokerId": id, "brokerHost": "127.0.0.1", "brokerPort": self.port(self.leader)}
            self.ask("/register_broker", {"name": "RegisterBrokerRecord", "fields": fields}, self.leader)

    def port(self, id: int) -> int:
        return int(self.controller_addresses[id].rpartition(":")[2])

    def ask(self, path: str, body: object = None, id: int = 3001) -> Any:
        """A node of release 0.7.0 has no token, and needs none."""
        has_token = Path(self.disk(id), "http-token").exists()
        with open_http(self.http[id], path, body, headers=operator_login(self.disk(id)) if has_token else {}) as response:
            return json.load(response)

    def leadership(self) -> tuple[int, int]:
        until("there is a leader", lambda: self.ask("/v1/quorum")["leader"] is not None, START_SECONDS)
        quorum = self.ask("/v1/quorum")
        return quorum["leader"], quorum["term"]

    def connect(self, user: str, id: int | None = None, receive_buffer: int = 0) -> Client:
        return Client(self.port(id or self.leader), self.tls, user, receive_buffer)

    def add_topics(self, prefix: str, count: int, partitions: int) -> None:
        admin, step = self.connect("admin"), max(ELEMENTS_MAX // partitions, 1)
        for first in range(0, count, step):
            names = [f"{prefix}{number}" for number in range(first, min(first + step, count))]
            assert creation_error(admin.call(frames.CREATE_TOPICS, 7, creation(names, partitions))) == 0

    def allow_app(self, entries: list[tuple[str, int, str, int]]) -> None:
        """Each entry has the name of topics, its pattern type, the host and the operation."""
        admin = self.connect("admin")
        for first in range(0, len(entries), ELEMENTS_MAX):
            rows = [
                bytes([TOPIC]) + text(name) + bytes([pattern]) + text("User:app") + text(host) + bytes([operation, ALLOW]) + TAGS
                for name, pattern, host, operation in entries[first : first + ELEMENTS_MAX]
            ]
            response = admin.call(CREATE_ACLS, 2, array(rows) + TAGS)
            response.take("i")
            assert response.varint() == len(rows) + 1 and response.take("h") == 0


def creation(names: Iterable[str], partitions: int, validate_only: bool = False) -> bytes:
    topics = [text(name) + struct.pack(">ih", partitions, 3) + array([]) + array([]) + TAGS for name in names]
    return array(topics) + struct.pack(">i?", 60_000, validate_only) + TAGS


def creation_error(response: frames.Reader) -> int:
    """The error code of the first topic."""
    response.take("i")
    response.varint()
    response.text()
    response.take("16s")
    return int(response.take("h"))


def metadata_frame(topics: list[str] | None = None, with_operations: bool = False) -> bytes:
    """Version 9; `None`: all topics."""
    names = b"\0" if topics is None else array([text(name) + TAGS for name in topics])
    return request_frame(METADATA, 9, names + struct.pack(">???", False, False, with_operations) + TAGS)


def request_frame(key: int, version: int, body: bytes, is_flexible: bool = True) -> bytes:
    request = struct.pack(">hhih", key, version, 0, 0) + TAGS * is_flexible + body
    return struct.pack(">i", len(request)) + request


def connect_socket(port: int, receive_buffer: int = 0) -> socket.socket:
    connection = socket.socket()
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if receive_buffer:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
    connection.settimeout(START_SECONDS)
    connection.connect(("127.0.0.1", port))
    return connection


class Client(frames.Connection):
    """A connection that has logged in."""

    def __init__(self, port: int, tls: ssl.SSLContext, user: str, receive_buffer: int) -> None:
        self.socket = tls.wrap_socket(connect_socket(port, receive_buffer), server_hostname="127.0.0.1")
        self.correlation = 0
        self.socket.sendall(request_frame(SASL_HANDSHAKE, 1, b"\0\x05PLAIN", is_flexible=False))
        self.receive_frame()
        assert self.call(SASL_AUTHENTICATE, 2, text(f"\0{user}\0{user}") + TAGS).take("h") == 0

    def receive_frame(self) -> bytes:
        return bytes(self.receive(int.from_bytes(self.receive(4))))


class Heartbeats(threading.Thread):
    """A broker that measures the stall as meter.py does."""

    def __init__(self, quorum: SecuredQuorum) -> None:
        super().__init__(daemon=True)
        self.client, self.worker_ms = quorum.connect("admin"), worker_clock(quorum.pid)
        registration = frames.registration(9, quorum.id, uuid.uuid4(), "127.0.0.1:1", uuid.uuid4())
        _, _, epoch = self.client.call(frames.BROKER_REGISTRATION, 4, registration).take("ihq")
        self.request = request_frame(frames.BROKER_HEARTBEAT, 1, struct.pack(">iqq??", 9, epoch, 0, True, False) + TAGS)
        self.stall_ms, self.should_stop = 0.0, False
        self.start()

    def run(self) -> None:
        response = select.poll()
        response.register(self.client.socket, select.POLLIN)
        while not self.should_stop:
            self.client.socket.sendall(self.request)
            start_ms = sample_ms = self.worker_ms()
            # Each sample is read before the socket, so that CPU time was used before the response.
            while not response.poll(SAMPLE_INTERVAL_MS):
                self.stall_ms, sample_ms = max(self.stall_ms, sample_ms - start_ms), self.worker_ms()
            self.client.receive_frame()
            time.sleep(HEARTBEAT_INTERVAL_SECONDS)

    def finish(self) -> float:
        """The stall is infinite if the broker has lost its connection."""
        was_alive, self.should_stop = self.is_alive(), True
        self.join()
        return self.stall_ms if was_alive else math.inf
