"""Runs the clients of a chaos run: each sends one request at a time to any node, and records the responses."""

import base64
import random
import struct
import threading
import time
import urllib.error

from harness import frames

CREATE_PARTITIONS, INIT_PRODUCER_ID = 37, 22
ANSWER_SECONDS = 2.0
# Before a client asks again that had no answer.
PAUSE_SECONDS = (0.05, 0.3)
BROKERS = (1, 2, 3)

# What an error code says for sure; every other leaves open what became of the request, unless its text says that
# nothing was done, as src/core/base/refusal.rs puts it.
SURE = {0: "ok", 36: "exists", 3: "missing", 37: "invalid"}
NOTHING_DONE = (
    "The active controller appears to be",
    "No controller appears to be active",
    "The request timed out before it could be started",
)


class Client(threading.Thread):
    """Sends requests until stopped. After an indeterminate response it continues as a new client, because the request
    may still take effect."""

    # The query of a read. Releases up to 0.7.0 confirm one only on request.
    read_query = ""

    def __init__(self, seed, number, cluster, epochs, history, over, pause_seconds=0.01):
        super().__init__(daemon=True)
        self.rng = random.Random(seed * 1_000 + number)
        self.cluster, self.epochs, self.history, self.over = cluster, epochs, history, over
        self.me, self.pause_seconds = history.next_client(), pause_seconds
        self.connections = {}
        self.node = cluster.nodes[0]

    def run(self):
        while not self.over.is_set():
            # Most stay where they are, as clients do; some look elsewhere.
            if self.rng.random() < 0.1:
                self.node = self.rng.choice(self.cluster.nodes)
            what = self.rng.choices([self.topic_request, self.one_producer_id, self.block], [10, 2, 1])[0]
            what()
            time.sleep(self.rng.uniform(0, self.pause_seconds))

    def topic_request(self):
        name = self.history.topic(self.rng)
        op = self.rng.choices(["create", "delete", "grow", "read"], [4, 3, 2, 5])[0]
        self.ask(name, op, self.rng.randint(1, 4))

    def ask(self, name, op, count=0):
        """One request about a topic, and a line of the history. Whether the answer says for sure."""
        try:
            self.connection()
        except OSError:
            return self.look_elsewhere()  # nothing was sent that could come true
        node, called = self.node.id, time.monotonic_ns()
        try:
            out, topic_id, found = getattr(self, op)(name, count)
        except (OSError, ValueError, struct.error):
            out, topic_id, found = "unknown", "", 0
        ended = time.monotonic_ns()
        if out not in SURE.values():
            self.look_elsewhere()
            if out == "refused" or op == "read":
                return False  # nothing that could come true; if it does, nobody can explain it
        self.history.note(
            client=self.me, topic=name, op=op, count=found if op == "read" else count, out=out, id=topic_id,
            called=called, ended=ended, node=node,
        )  # fmt: skip
        if out == "unknown":
            self.me = self.history.next_client()
        return out != "unknown"

    def look_elsewhere(self):
        self.lose_connection()
        self.node = self.rng.choice(self.cluster.nodes)
        time.sleep(self.rng.uniform(*PAUSE_SECONDS))
        return False

    def connection(self):
        if self.node.id not in self.connections:
            self.connections[self.node.id] = frames.Connection(self.node.kafka, ANSWER_SECONDS)
        return self.connections[self.node.id]

    def lose_connection(self):
        lost = self.connections.pop(self.node.id, None)
        if lost:
            lost.socket.close()

    def create(self, name, count):
        topic = frames.text(name) + struct.pack(">ih", count, 1) + frames.array([]) + frames.array([]) + frames.TAGS
        answer = self.about(frames.CREATE_TOPICS, 7, topic, struct.pack(">i?", 10_000, False))
        topic_id = answer.take("16s")
        out = outcome(answer)
        return out, topic_id.hex() if out == "ok" else "", 0

    def delete(self, name, _count):
        answer = self.about(frames.DELETE_TOPICS, 6, frames.text(name) + bytes(16) + frames.TAGS, struct.pack(">i", 10_000))
        answer.take("16s")
        return outcome(answer), "", 0

    def grow(self, name, count):
        topic = frames.text(name) + struct.pack(">i", count) + frames.varint(0) + frames.TAGS
        return outcome(self.about(CREATE_PARTITIONS, 3, topic, struct.pack(">i?", 10_000, False))), "", 0

    def about(self, key, version, topic, rest):
        """The answer about this one topic, behind its name."""
        answer = self.connection().call(key, version, frames.array([topic]) + rest + frames.TAGS)
        answer.take("i")
        answer.varint()
        answer.text()
        return answer

    def read(self, name, _count):
        try:
            told, _ = self.node.request_json(f"/v1/topics/{name}{self.read_query}")
        except urllib.error.HTTPError as error:
            if error.code == 404:
                return "ok", "", 0
            raise
        return "ok", hexadecimal(told["id"]), len(told["partitions"])

    def one_producer_id(self):
        """From the block that this node took for itself."""
        try:
            body = frames.text(None) + struct.pack(">iqh", 60_000, -1, -1) + frames.TAGS
            answer = self.connection().call(INIT_PRODUCER_ID, 4, body)
            _throttle, error, producer_id, _epoch = answer.take("ihqh")
        except (OSError, struct.error):
            return self.look_elsewhere()
        if error == 0:
            self.history.saw("given", start=producer_id, count=1, where=f"{self.node.id}")

    def block(self):
        """As a broker takes one."""
        broker = self.rng.choice(BROKERS)
        try:
            body = struct.pack(">iq", broker, self.epochs[broker]) + frames.TAGS
            answer = self.connection().call(frames.ALLOCATE_PRODUCER_IDS, 0, body)
            _throttle, error, start, count = answer.take("ihqi")
        except (OSError, struct.error):
            return self.look_elsewhere()
        if error == 0:
            self.history.saw("given", start=start, count=count, where=f"{self.node.id} to broker {broker}")


def outcome(answer):
    """What error code and text say."""
    error, text = answer.take("h"), answer.text() or ""
    return SURE.get(error) or ("refused" if text.startswith(NOTHING_DONE) else "unknown")


def hexadecimal(topic_id):
    """Kafka's way of writing ids, as the bytes on the wire."""
    return base64.urlsafe_b64decode(topic_id + "==").hex()


def register_brokers(node):
    """Brokers without an address: they are for placement, and have no session. Gives back their epochs; None, or
    an error, while the node cannot do it."""
    told, _ = node.request_json("/v1/brokers")
    epochs = {broker["id"]: broker["epoch"] for broker in told["brokers"]}
    for broker in set(BROKERS) - set(epochs):
        fields = {"brokerId": broker}
        node.request_json("/register_broker", {"type": "metadata", "name": "RegisterBrokerRecord", "fields": fields})
    return epochs if epochs.keys() >= set(BROKERS) else None
