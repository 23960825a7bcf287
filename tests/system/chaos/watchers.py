"""Provides the observers of a chaos run, which fetch the metadata log as brokers do, and readers of node state and health."""

import http.client
import json
import random
import struct
import threading
import time
import zlib

import client
from cluster import ChaosNode
from history import History

from harness import frames, observer
from harness.node import open_http

ANSWER_SECONDS = 2.0
FETCH_WAIT_MS = 200
LOOK_EVERY_SECONDS = 0.1
HEALTH_EVERY_SECONDS = 0.3
# A follower waits for the leader before it answers with its own view.
HEALTH_ANSWER_SECONDS = 10


class Observer:
    """Asks a node as a broker does, from where it is in the log."""

    def __init__(self, name, history):
        self.name, self.history = name, history
        self.position = history.judges.log.position(name)

    def fetch(self, connection):
        """One Fetch. Whether the node answered as the leader does."""
        position = self.position
        response = observer.send_fetch(connection, position.leader_epoch, position.offset, position.last_epoch, FETCH_WAIT_MS)
        if response is None:
            return False
        told = news(response)
        if response.error == 0:
            told |= {"batches": list(batches(response.records)), "high_watermark": response.high_watermark}
        if told:
            self.history.saw("fetched", who=self.name, **told)
        return response.error == 0


def news(response: observer.FetchResponse) -> dict[str, object]:
    """What the answer says beside the records: who leads, and that the log goes on elsewhere."""
    epoch = response.leader and response.leader[1]
    told = {"leader_epoch": epoch, "diverging": response.diverging, "snapshot": response.snapshot}
    return {key: value for key, value in told.items() if value is not None}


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
        told, headers = self.node.request_json(f"/v1/topics/{name}?consistent=false")
        told = {"topic": name, "id": client.hexadecimal(told["id"]), "count": len(told["partitions"])}
        return told | {"offset": int(headers["YAKt-Offset"]), "time": int(headers["YAKt-Time"])}

    def standing(self):
        told, headers = self.node.request_json("/v1/quorum")
        return {"term": told["term"], "offset": told["high_watermark"], "time": int(headers["YAKt-Time"])}


class HealthReader(threading.Thread):
    """Asks one node for the status that `yakt status` shows."""

    def __init__(self, node: ChaosNode, history: History, over: threading.Event) -> None:
        super().__init__(daemon=True)
        self.node, self.history, self.over = node, history, over

    def run(self) -> None:
        while not self.over.wait(HEALTH_EVERY_SECONDS):
            asked = time.monotonic()
            try:
                with open_http(self.node.http, "/v1/health", seconds=HEALTH_ANSWER_SECONDS) as response:
                    health = json.load(response)
            except (OSError, ValueError, http.client.HTTPException):
                continue
            problems = [problem["name"] for problem in health["problems"]]
            self.history.saw_now("health", node=self.node.id, asked=asked, status=health["status"], problems=problems)
