"""Requests about single partitions, in frames by hand. Each goes to exactly one node, once: no client retries or redirects it."""

import secrets
import struct
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from harness import frames, observer
from harness.frames import TAGS, Reader, array, text, varint

PRODUCE, LIST_OFFSETS, DELETE_RECORDS, ELECT_LEADERS, ALTER_PARTITION_REASSIGNMENTS = 0, 2, 21, 43, 45
DESCRIBE_TOPIC_PARTITIONS = 75
OFFSET_OUT_OF_RANGE, REQUEST_TIMED_OUT, KAFKA_STORAGE_ERROR, ELECTION_NOT_NEEDED = 1, 7, 56, 84
# The timestamps of ListOffsets.
LATEST, EARLIEST = -1, -2
# The replica ids of ListOffsets. Followers answer only the second.
CONSUMER, DEBUGGING_REPLICA = -1, -2
ACKS_ALL = -1
PREFERRED, UNCLEAN = 0, 1
NO_LEADER = -1
OFFSET_MAX = (1 << 63) - 1
TIMEOUT_MS = 50_000


@dataclass(frozen=True)
class Partition:
    """The state of a partition in the metadata of a broker."""

    topic: str
    topic_id: bytes
    index: int
    leader: int
    leader_epoch: int
    replicas: list[int]
    isr: set[int]
    elr: set[int]
    offline_replicas: set[int]


def call(address: str, key: int, version: int, body: bytes) -> Reader:
    connection = frames.Connection(address)
    with connection.socket:
        return connection.call(key, version, body + TAGS)


def one_partition(partition: Partition, fields: bytes) -> bytes:
    """The list of topics of a request, with these fields after the index."""
    return array([text(partition.topic) + array([struct.pack(">i", partition.index) + fields + TAGS]) + TAGS])


def skip_to_partition(answer: Reader) -> Reader:
    """Reads a list of one topic with one partition up to the field after the index."""
    assert answer.varint() == 2
    answer.text()
    assert answer.varint() == 2
    answer.take("i")
    return answer


def describe(address: str, topic: str) -> list[Partition]:
    """The list is empty if the broker does not know the topic."""
    answer = call(address, DESCRIBE_TOPIC_PARTITIONS, 0, array([text(topic) + TAGS]) + struct.pack(">ib", 2000, -1))
    answer.take("i")
    answer.varint()
    answer.take("h")
    answer.text()
    topic_id, _is_internal = answer.take("16s?")
    partitions = []
    for _ in range(answer.varint() - 1):
        _error, index, leader, epoch = answer.take("hiii")
        replicas, isr, elr, _last_known_elr, offline = (
            [answer.take("i") for _ in range(answer.varint() - 1)] for _ in range(5)
        )
        answer.tags()
        partitions.append(Partition(topic, topic_id, index, leader, epoch, replicas, set(isr), set(elr), set(offline)))
    return sorted(partitions, key=lambda it: it.index)


def send_list_offsets(address: str, partition: Partition, timestamp: int, replica_id: int) -> Reader:
    """The response of ListOffsets, version 6, from the error of the partition on."""
    topics = one_partition(partition, struct.pack(">iq", partition.leader_epoch, timestamp))
    answer = call(address, LIST_OFFSETS, 6, struct.pack(">ib", replica_id, 0) + topics)
    answer.take("i")
    return skip_to_partition(answer)


def list_offset(
    address: str, partition: Partition, timestamp: int, replica_id: int = DEBUGGING_REPLICA
) -> tuple[int, int]:
    """The error and the offset."""
    return send_list_offsets(address, partition, timestamp, replica_id).take("h8xq")


def list_start(address: str, partition: Partition) -> tuple[int, int]:
    """The log start offset and its leader epoch."""
    return send_list_offsets(address, partition, EARLIEST, DEBUGGING_REPLICA).take("10xqi")


def send_fetch(address: str, partition: Partition, last_fetched_epoch: int) -> Reader:
    """The response of a consumer's Fetch, version 13, at the highest offset, from the index of the partition on."""
    fields = struct.pack(">iiqiqi", partition.index, partition.leader_epoch, OFFSET_MAX, last_fetched_epoch, -1, 1)
    topics = array([partition.topic_id + array([fields + TAGS]) + TAGS])
    answer = call(
        address,
        observer.FETCH,
        13,
        struct.pack(">iiiibii", CONSUMER, 0, 0, 1, 0, 0, -1) + topics + array([]) + text(""),
    )
    assert answer.take("4xh4x") == 0
    assert answer.varint() == 2
    answer.take("16s")
    assert answer.varint() == 2
    return answer


def fetch_offsets(address: str, partition: Partition, last_fetched_epoch: int) -> tuple[int, int]:
    """The high watermark and the log start offset in a response with a diverging epoch."""
    return send_fetch(address, partition, last_fetched_epoch).take("6xq8xq")


def fetch_diverging_epoch(
    address: str, partition: Partition, last_fetched_epoch: int
) -> tuple[int, tuple[int, int] | None]:
    """The error, and the diverging epoch with its end offset."""
    answer = send_fetch(address, partition, last_fetched_epoch)
    error = answer.take("4xh24x")
    assert answer.varint() <= 1, "the response has aborted transactions"
    answer.take("i")
    assert answer.varint() <= 1, "the response has records"
    diverging = dict(answer.tagged()).get(observer.DIVERGING_EPOCH)
    return error, diverging and Reader(diverging).take("iq")


def idempotent_batch(values: Sequence[str]) -> bytes:
    """The first record batch of a new idempotent producer. To send it again is a retry."""
    records = b""
    for delta, value in enumerate(values):
        # Lengths and deltas are in zigzag encoding, in which 1 is the length of no key.
        record = b"\0\0" + varint(2 * delta) + varint(1) + varint(2 * len(value)) + value.encode() + varint(0)
        records += varint(2 * len(record)) + record
    now, producer_id = int(time.time() * 1000), secrets.randbits(62)
    checked = struct.pack(">hiqqqhii", 0, len(values) - 1, now, now, producer_id, 0, 0, len(values)) + records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def crc32c(data: bytes) -> int:
    crc = 0xFFFF_FFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F6_3B78 * (crc & 1))
    return crc ^ 0xFFFF_FFFF


def produce(
    address: str, partition: Partition, batch: bytes, acks: int = ACKS_ALL, timeout_ms: int = TIMEOUT_MS
) -> tuple[int, int]:
    """The error and the offset of the first record."""
    topics = one_partition(partition, varint(len(batch) + 1) + batch)
    return skip_to_partition(
        call(address, PRODUCE, 9, text(None) + struct.pack(">hi", acks, timeout_ms) + topics)
    ).take("hq")


def delete_records(address: str, partition: Partition, offset: int) -> tuple[int, int]:
    """The error and the low watermark."""
    answer = call(
        address, DELETE_RECORDS, 2, one_partition(partition, struct.pack(">q", offset)) + struct.pack(">i", TIMEOUT_MS)
    )
    answer.take("i")
    low_watermark, error = skip_to_partition(answer).take("qh")
    return error, low_watermark


def reassign(address: str, partition: Partition, replicas: Iterable[int]) -> None:
    topics = one_partition(partition, array([struct.pack(">i", id) for id in replicas]))
    answer = call(address, ALTER_PARTITION_REASSIGNMENTS, 0, struct.pack(">i", TIMEOUT_MS) + topics)
    assert (answer.take("4xh"), answer.text())[0] == 0
    assert skip_to_partition(answer).take("h") == 0, answer.text()


def elect(address: str, partition: Partition, election_type: int) -> int:
    """The error of the partition."""
    topics = array([text(partition.topic) + array([struct.pack(">i", partition.index)]) + TAGS])
    answer = call(address, ELECT_LEADERS, 2, struct.pack(">b", election_type) + topics + struct.pack(">i", TIMEOUT_MS))
    assert answer.take("4xh") == 0
    return skip_to_partition(answer).take("h")
