"""Provides the observers of a chaos run, which fetch the metadata log as brokers do, and readers of node state."""

import http.client
import random
import struct
import threading
import time
import zlib

import client

from harness import frames, observer

ANSWER_SECONDS = 2.0
FETCH_VERSION = 17
LOOK_EVERY_SECONDS = 0.1


class Observer:
    """Asks a node as a broker does, from where it is in the log."""

    def __init__(self, name, history):
        self.name, self.history = name, history
        self.position = history.judges.log.position(name)

    def fetch(self, connection):
        """One Fetch. Whether the node answered as the leader does."""
        position = self.position
        partition = struct.pack(
            ">iiqiqi", 0, position.leader_epoch, position.offset, position.last_epoch, -1, 1 << 20
        )  # fmt: skip
        topic = observer.METADATA_TOPIC_ID + frames.array([partition + frames.TAGS]) + frames.TAGS
        body = struct.pack(">iiibii", 200, 0, 1 << 20, 0, 0, -1)
        body += frames.array([topic]) + frames.array([]) + frames.text("") + frames.TAGS
        answer = connection.call(observer.FETCH, FETCH_VERSION, body)
        _throttle, error, _session = answer.take("ihi")
        if error != 0 or answer.varint() != 2:
            return False
        answer.take("16s")
        answer.varint()
        _index, error, high_watermark, _stable, _start = answer.take("ihqqq")
        answer.skip(max(0, answer.varint() - 1) * 17)  # aborted transactions
        answer.take("i")
        records = answer.skip(max(0, answer.varint() - 1))
        told = news(tags(answer))
        if error == 0:
            told |= {"batches": list(batches(records)), "high_watermark": high_watermark}
        if told:
            self.history.saw("fetched", who=self.name, **told)
        return error == 0


def news(tags):
    """What the answer says beside the records: who leads, and that the log goes on elsewhere."""
    told = {}
    diverging, leader, snapshot = tags.get(0), tags.get(1), tags.get(2)
    if leader:
        told["leader_epoch"] = struct.unpack_from(">ii", leader)[1]
    if diverging and struct.unpack_from(">iq", diverging) != (-1, -1):
        told["diverging"] = struct.unpack_from(">iq", diverging)
    if snapshot and struct.unpack_from(">q", snapshot)[0] >= 0:
        told["snapshot"] = struct.unpack_from(">qi", snapshot)
    return told


def batches(records):
    """First and end offset, epoch, time and checksum of each whole batch."""
    while len(records) >= 61:
        first, length, epoch = struct.unpack_from(">qii", records)
        last_delta, time_ms = struct.unpack_from(">iq", records, 23)
        size = 12 + length
        if len(records) < size:
            return
        # Kafka's checksum does not cover the leader epoch, but the epoch must not change either.
        yield first, first + last_delta + 1, epoch, time_ms, zlib.crc32(records[:size])
        records = records[size:]


def tags(answer):
    """The tagged fields that come next, undecoded."""
    found = {}
    for _ in range(answer.varint()):
        tag, size = answer.varint(), answer.varint()
        found[tag] = answer.skip(size)
    return found


class Watcher(threading.Thread):
    """Reads from `nodes`: one that stays with its node sees all that this node ever says as a leader; one
    that may go anywhere is as a broker."""

    def __init__(self, name, nodes, history, over, seed):
        super().__init__(daemon=True)
        self.observer, self.nodes, self.over = Observer(name, history), nodes, over
        self.rng = random.Random(seed)
        self.connection, self.fetched = None, 0

    def run(self):
        node = self.nodes[0]
        while not self.over.is_set():
            try:
                self.connection = self.connection or frames.Connection(node.kafka, ANSWER_SECONDS)
                answered = self.observer.fetch(self.connection)
            except (OSError, AssertionError, struct.error):
                answered = False
                if self.connection:
                    self.connection.socket.close()
                self.connection = None
            if answered:
                self.fetched += 1
                continue
            time.sleep(0.1)
            if len(self.nodes) > 1:
                if self.connection:
                    self.connection.socket.close()
                self.connection, node = None, self.rng.choice(self.nodes)


class Reader(threading.Thread):
    """Looks at what one node shows of its own state, whether it leads or not."""

    def __init__(self, node, history, over, seed):
        super().__init__(daemon=True)
        self.node, self.history, self.over = node, history, over
        self.rng = random.Random(seed)

    def run(self):
        while not self.over.is_set():
            time.sleep(LOOK_EVERY_SECONDS)
            look = self.rng.choice([self.topic, self.standing])
            life = self.node.life
            try:
                told = look()
            except (OSError, ValueError, http.client.HTTPException):
                continue
            if self.node.life == life:
                self.history.saw("shown", node=self.node.id, life=life, **told)

    def topic(self):
        name = self.history.topic(self.rng)
        told, headers = self.node.request_json(f"/v1/topics/{name}")
        told = {"topic": name, "id": client.hexadecimal(told["id"]), "count": len(told["partitions"])}
        return told | {"offset": int(headers["YAKt-Offset"]), "time": int(headers["YAKt-Time"])}

    def standing(self):
        told, headers = self.node.request_json("/v1/quorum")
        return {"term": told["term"], "offset": told["high_watermark"], "time": int(headers["YAKt-Time"])}
