"""A broker without partitions that finds the leader and keeps its session as Kafka's brokers do, with their default times."""

import itertools
import socket
import struct
import threading
import time
import uuid
from collections.abc import Iterator

from harness import frames, network, observer
from harness.cluster import Cluster

# controller.quorum.request.timeout.ms, broker.heartbeat.interval.ms, and half of broker.session.timeout.ms.
FETCH_SECONDS, HEARTBEAT_INTERVAL_SECONDS, HEARTBEAT_SECONDS = 2.0, 2.0, 4.5
RETRY_SECONDS = 0.05
FIRST_PORT = 9000
BATCH_HEADER_BYTES, CONTROL_BATCH = 61, 0x20
BROKER_REGISTRATION_CHANGE_RECORD, FENCED_TAG, FENCE = 17, 0, b"\1"


class StandInBroker:
    """Runs on host 0 until the process ends."""

    def __init__(self, id: int, cluster: Cluster) -> None:
        self.id, self.cluster = id, cluster
        self.leader: int | None = None
        self.epoch = self.offset = self.last_epoch = 0
        self.is_unfenced = False
        # The brokers that the log has fenced.
        self.fenced_brokers: set[int] = set()
        # A controller takes a broker for crashed if its port refuses connections.
        self.listener = socket.create_server((network.address(0), FIRST_PORT + id))
        for loop in (self.fetch_log, self.keep_session):
            threading.Thread(target=loop, daemon=True).start()

    def fetch_log(self) -> None:
        """Fetches from the leader. After a failure it asks the next bootstrap server who leads."""
        bootstrap = itertools.cycle(self.cluster.controller_addresses)
        node = next(bootstrap)
        while True:
            is_redirected = False
            try:
                connection = frames.Connection(self.cluster.controller_addresses[node], FETCH_SECONDS)
                with connection.socket:
                    while self.fetch(connection):
                        pass
                is_redirected = self.leader is not None
            except OSError:
                pass
            node = self.leader if is_redirected else next(bootstrap)
            time.sleep(RETRY_SECONDS)

    def fetch(self, connection: frames.Connection) -> bool:
        """Returns whether the node has answered as the leader."""
        response = observer.send_fetch(connection, self.epoch, self.offset, self.last_epoch, broker=self.id)
        if response is None:
            raise ConnectionError("the request is refused")
        if response.leader and response.leader[1] >= self.epoch:
            leader, self.epoch = response.leader
            self.leader = leader if leader >= 0 else None
        elif response.error != 0:
            raise ConnectionError("the node knows no newer leader")
        if response.diverging:
            self.last_epoch, self.offset = response.diverging
        if response.snapshot:
            self.offset, self.last_epoch = response.snapshot
        position = 0
        for first, size, epoch, last_delta in observer.batches(response.records):
            self.fenced_brokers.update(fenced_in(response.records[position : position + size]))
            self.offset, self.last_epoch, position = first + last_delta + 1, epoch, position + size
        return response.error == 0

    def keep_session(self) -> None:
        host, port = self.listener.getsockname()
        registration = frames.registration(self.id, self.cluster.id, uuid.uuid4(), f"{host}:{port}", uuid.uuid4())
        broker_epoch = -1
        while True:
            time.sleep(RETRY_SECONDS)
            if (leader := self.leader) is None:
                continue
            try:
                connection = frames.Connection(self.cluster.controller_addresses[leader], HEARTBEAT_SECONDS)
                with connection.socket:
                    if broker_epoch < 0:
                        broker_epoch = connection.call(frames.BROKER_REGISTRATION, 4, registration).take("6xq")
                    while broker_epoch >= 0 and self.leader == leader and self.send_heartbeat(connection, broker_epoch):
                        time.sleep(HEARTBEAT_INTERVAL_SECONDS if self.is_unfenced else RETRY_SECONDS)
            except OSError:
                pass

    def send_heartbeat(self, connection: frames.Connection, broker_epoch: int) -> bool:
        body = struct.pack(">iqq??", self.id, broker_epoch, self.offset, False, False) + frames.TAGS
        error, is_fenced = connection.call(frames.BROKER_HEARTBEAT, 1, body).take("4xhx?")
        if error == 0:
            self.is_unfenced = not is_fenced
        return error == 0


def fenced_in(batch: bytes) -> Iterator[int]:
    """The brokers that the records of this batch fence."""
    if batch[22] & CONTROL_BATCH:
        return
    records = frames.Reader(batch[BATCH_HEADER_BYTES:])
    while records.at < len(records.data):
        # Lengths in a batch are zigzag numbers, which have their sign in the lowest bit.
        record = frames.Reader(records.skip(records.varint() >> 1))
        record.skip(1)
        _time_delta, _offset_delta, _no_key, _value_length, _frame_version, record_type, _version = (
            record.varint() for _ in range(7)
        )
        if record_type == BROKER_REGISTRATION_CHANGE_RECORD:
            broker = record.take("i8x")
            if dict(record.tagged()).get(FENCED_TAG) == FENCE:
                yield broker
