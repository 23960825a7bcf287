"""Looks at the quorum as an observer does: DescribeQuorum and Fetch of the metadata log, in frames by hand."""

import struct
import threading
import time
from dataclasses import dataclass

from harness import frames

DESCRIBE_QUORUM, FETCH = 55, 1
METADATA_TOPIC_ID = bytes(15) + b"\x01"
# Tag of a field of ApiVersions.
FINALIZED_FEATURES_EPOCH = 1
# Tags of the fields of a Fetch request, and of a partition in its response.
REPLICA_STATE = 1
DIVERGING_EPOCH, CURRENT_LEADER, SNAPSHOT_ID = 0, 1, 2


def describe_quorum(address, seconds=frames.TIMEOUT_SECONDS):
    """(leader, epoch, high watermark) as this controller tells it; None while it cannot."""
    answer = ask_quorum(address, seconds)
    return answer and answer.take("iiq")


def applied_offset(address):
    """The last offset of the metadata log by which this broker answers clients; None while it cannot tell.

    It is what ApiVersions calls the epoch of the finalized features (`KRaftMetadataCache.features`)."""
    try:
        connection = frames.Connection(address)
        with connection.socket:
            answer = connection.call(frames.API_VERSIONS, 3, frames.text("settled") + frames.text("1") + frames.TAGS)
    except OSError:
        return None
    if answer.take("h") != 0:
        return None
    answer.skip((answer.varint() - 1) * 7)  # keys, versions and an empty set of tags
    answer.take("i")
    fields = dict(answer.tagged())
    return frames.Reader(fields[FINALIZED_FEATURES_EPOCH]).take("q") if FINALIZED_FEATURES_EPOCH in fields else None


def brokers(address):
    """The addresses of all brokers that this one lists."""
    connection = frames.Connection(address)
    with connection.socket:
        answer = connection.call(frames.DESCRIBE_CLUSTER, 0, b"\0" + frames.TAGS)
    answer.take("ih")
    answer.text()
    answer.text()
    answer.take("i")
    found = []
    for _ in range(answer.varint() - 1):
        answer.take("i")
        host, port = answer.text(), answer.take("i")
        answer.text()
        answer.tags()
        found.append(f"{host}:{port}")
    return found


def ask_quorum(address, seconds=frames.TIMEOUT_SECONDS):
    """The answer to DescribeQuorum, read as far as the error of the partition; None if there is one."""
    try:
        partition = struct.pack(">i", 0) + frames.TAGS
        topic = frames.text("__cluster_metadata") + frames.array([partition]) + frames.TAGS
        connection = frames.Connection(address, seconds)
        with connection.socket:
            answer = connection.call(DESCRIBE_QUORUM, 2, frames.array([topic]) + frames.TAGS)
    except OSError:
        return None
    error = answer.take("h")
    answer.text()
    if error != 0 or answer.varint() != 2:
        return None
    answer.text()
    answer.varint()
    _index, error = answer.take("ih")
    answer.text()
    return answer if error == 0 else None


@dataclass
class FetchResponse:
    """The part of a response that is about the metadata partition."""

    error: int
    high_watermark: int
    records: bytes
    # Node id and epoch.
    leader: tuple[int, int] | None
    # Epoch and end offset.
    diverging: tuple[int, int] | None
    # End offset and epoch.
    snapshot: tuple[int, int] | None


def send_fetch(
    connection: frames.Connection, epoch: int, offset: int, last_epoch: int, wait_ms: int = 500, broker: int | None = None
) -> FetchResponse | None:
    """One Fetch, in the name of a broker if one is given. None if the whole request is refused."""
    partition = struct.pack(">iiqiqi", 0, epoch, offset, last_epoch, -1, 1 << 20) + frames.TAGS
    topic = METADATA_TOPIC_ID + frames.array([partition]) + frames.TAGS
    body = struct.pack(">iiibii", wait_ms, 0, 1 << 20, 0, 0, -1) + frames.array([topic]) + frames.array([]) + frames.text("")
    if broker is None:
        body += frames.TAGS
    else:
        state = struct.pack(">iq", broker, -1) + frames.TAGS
        body += bytes([1, REPLICA_STATE, len(state)]) + state
    answer = connection.call(FETCH, 17, body)
    _throttle, error, _session = answer.take("ihi")
    if error != 0 or answer.varint() != 2:
        return None
    answer.take("16s")
    answer.varint()
    _index, error, high_watermark, _stable, _start = answer.take("ihqqq")
    answer.skip(max(0, answer.varint() - 1) * 17)  # aborted transactions
    answer.take("i")
    records = answer.skip(max(0, answer.varint() - 1))
    fields = dict(answer.tagged())

    def pair(tag: int, form: str) -> tuple[int, int] | None:
        values = frames.Reader(fields[tag]).take(form) if tag in fields else None
        return None if values == (-1, -1) else values

    leader, diverging, snapshot = pair(CURRENT_LEADER, "ii"), pair(DIVERGING_EPOCH, "iq"), pair(SNAPSHOT_ID, "qi")
    return FetchResponse(error, high_watermark, records, leader, diverging, snapshot)


def fetch(connection, epoch, offset, last_epoch):
    """The batches from this offset on."""
    response = send_fetch(connection, epoch, offset, last_epoch)
    if response is None:
        return b""
    if response.error != 0:
        time.sleep(0.1)
        return b""
    return response.records


def batches(records):
    """(first offset, size, leader epoch, last offset delta) of each whole batch."""
    while len(records) >= 61:
        first, length, epoch = struct.unpack_from(">qii", records)
        last_delta = struct.unpack_from(">i", records, 23)[0]
        size = 12 + length
        if len(records) < size:
            return
        yield first, size, epoch, last_delta
        records = records[size:]


class Watch(threading.Thread):
    """Asks all controllers again and again how they stand; neither epoch nor offset may go back."""

    def __init__(self, addresses):
        super().__init__(daemon=True)
        self.addresses, self.over, self.problems = addresses, threading.Event(), []
        # Controllers that answer late what was true early.
        self.paused = set()

    def run(self):
        before = (0, 0)
        while not self.over.wait(0.2):
            for id, address in self.addresses.items():
                told = None if id in self.paused else describe_quorum(address)
                if told is None or told[0] != id or told[2] < 0 or id in self.paused:
                    continue  # only the leader's word is the quorum's, and a new one does not know at first
                epoch, end = told[1:]
                if (epoch, end) < before or end < before[1]:
                    self.problems.append(f"{id} leads and says {(epoch, end)} after {before}")
                else:
                    before = (epoch, end)

    def stop(self):
        self.over.set()
        self.join()
        if self.problems:
            raise SystemExit("\n".join(self.problems))
