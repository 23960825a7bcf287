"""The Kafka frames that a broker and a client send to a controller, with only Python's standard library.

Each function sends one request, and returns the main fields of its response. Their order is that of Kafka's schemas.
"""

import socket
import struct
from collections.abc import Iterable, Mapping
from io import BytesIO
from typing import Any
from uuid import UUID

HOST = "127.0.0.1"
TIMEOUT_SECONDS = 10
# The key and the version of each API.
METADATA = 3, 9
CREATE_TOPICS = 19, 7
BROKER_REGISTRATION = 62, 4
BROKER_HEARTBEAT = 63, 1
ALLOCATE_PRODUCER_IDS = 67, 0
NULL = NO_TAGGED_FIELDS = b"\0"


class KafkaError(Exception):
    """A response has an error code."""


def length(count: int) -> bytes:
    """Flexible versions encode a length plus one, as a varint."""
    number, encoded = count + 1, b""
    while number >= 0x80:
        number, encoded = number >> 7, encoded + bytes([number & 0x7F | 0x80])
    return encoded + bytes([number])


def string(text: str) -> bytes:
    return length(len(text.encode())) + text.encode()


def array(items: Iterable[bytes]) -> bytes:
    encoded = list(items)
    return length(len(encoded)) + b"".join(encoded)


class Response(BytesIO):
    """Reads the fields of a response in their order."""

    def unpack(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(f">{layout}", self.read(struct.calcsize(f">{layout}")))

    def varint(self) -> int:
        byte = self.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def length(self) -> int:
        return max(self.varint() - 1, 0)

    def string(self) -> str:
        return self.read(self.length()).decode()

    def skip_tagged_fields(self) -> None:
        for _ in range(self.varint()):
            self.varint()
            self.read(self.varint())

    def check_error_code(self) -> None:
        if code := self.unpack("h")[0]:
            raise KafkaError(f"the response has Kafka's error code {code}")


def call(port: int, api: tuple[int, int], body: bytes) -> Response:
    """Sends one frame. Returns the response behind its header and its throttle time."""
    client_id, correlation_id = b"demo", 1
    header = struct.pack(">hhih", *api, correlation_id, len(client_id)) + client_id + NO_TAGGED_FIELDS
    frame = header + body + NO_TAGGED_FIELDS
    with socket.create_connection((HOST, port), TIMEOUT_SECONDS) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(frame)) + frame)
        response = Response(stream.read(int.from_bytes(stream.read(4), "big")))
    if not response.read(4):
        raise ConnectionError("the controller has closed the connection")
    response.skip_tagged_fields()
    response.unpack("i")
    return response


def broker_registration(
    port: int, broker: int, incarnation: UUID, listener_port: int, cluster_id: str, features: Mapping[str, int]
) -> int:
    """Returns the broker epoch. The broker supports exactly these levels of features."""
    listener = string("PLAINTEXT") + string(HOST) + struct.pack(">Hh", listener_port, 0) + NO_TAGGED_FIELDS
    ranges = (string(name) + struct.pack(">hh", level, level) + NO_TAGGED_FIELDS for name, level in features.items())
    rack, is_migrating, log_dirs, previous_epoch = NULL, b"\0", array([incarnation.bytes]), struct.pack(">q", -1)
    body = struct.pack(">i", broker) + string(cluster_id) + incarnation.bytes + array([listener]) + array(ranges)
    response = call(port, BROKER_REGISTRATION, body + rack + is_migrating + log_dirs + previous_epoch)
    response.check_error_code()
    return int(response.unpack("q")[0])


def broker_heartbeat(port: int, broker: int, epoch: int, metadata_offset: int) -> bool:
    """Returns whether the broker is fenced. It asks neither to be fenced nor to shut down."""
    response = call(port, BROKER_HEARTBEAT, struct.pack(">iqq??", broker, epoch, metadata_offset, False, False))
    response.check_error_code()
    _is_caught_up, is_fenced = response.unpack("??")
    return bool(is_fenced)


def create_topics(port: int, name: str, assignment: list[list[int]]) -> tuple[int, int]:
    """Creates a topic with these replicas for each partition. Returns its partition count and replication factor."""
    partitions = (
        struct.pack(">i", index) + array(struct.pack(">i", it) for it in replicas) + NO_TAGGED_FIELDS
        for index, replicas in enumerate(assignment)
    )
    topic = string(name) + struct.pack(">ih", -1, -1) + array(partitions) + array([]) + NO_TAGGED_FIELDS
    response = call(port, CREATE_TOPICS, array([topic]) + struct.pack(">i?", TIMEOUT_SECONDS * 1000, False))
    _topic_count, _name, _topic_id = response.length(), response.string(), response.read(16)
    response.check_error_code()
    _error_message = response.string()
    partition_count, replication_factor = response.unpack("ih")
    return partition_count, replication_factor


def allocate_producer_ids(port: int, broker: int, epoch: int) -> range:
    response = call(port, ALLOCATE_PRODUCER_IDS, struct.pack(">iq", broker, epoch))
    response.check_error_code()
    first, count = response.unpack("qi")
    return range(first, first + count)


def metadata(port: int, topic: str) -> tuple[list[int], list[int]]:
    """Returns the ids of the live brokers, and the leader of each partition of the topic."""
    options = struct.pack(">???", False, False, False)
    response = call(port, METADATA, array([string(topic) + NO_TAGGED_FIELDS]) + options)
    brokers, leaders = [], []
    for _ in range(response.length()):
        brokers.append(response.unpack("i")[0])
        _host, _port, _rack = response.string(), response.unpack("i"), response.string()
        response.skip_tagged_fields()
    _cluster_id, _controller, _topic_count = response.string(), response.unpack("i"), response.length()
    response.check_error_code()
    _name, _is_internal = response.string(), response.unpack("?")
    for _ in range(response.length()):
        response.check_error_code()
        _index, leader, _leader_epoch = response.unpack("iii")
        leaders.append(leader)
        _replicas, _isr, _offline = (response.unpack(f"{response.length()}i") for _ in range(3))
        response.skip_tagged_fields()
    return brokers, leaders
