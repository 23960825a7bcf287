"""Sends Kafka frames to three controllers, and prints each response beside its delta. scripts/demo runs this.

usage: demo.py YAKT [--keep]
"""

import os
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import zip_longest
from typing import Any
from uuid import uuid4

import kafka_frames as frames
from local_quorum import SESSION_SECONDS, Quorum, start_quorum

BROKERS = (1, 2)
TOPIC = "orders"
ASSIGNMENT = [[1, 2], [2, 1]]
HEARTBEAT_SECONDS = 0.3
FENCING_WAIT_SECONDS = 20


def joined(numbers: list[int]) -> str:
    return ",".join(map(str, numbers))


def describe(change: dict[str, Any]) -> str:
    """The main values of a change of /v1/deltas."""
    kind, key, value = change["kind"], change["key"], change["value"]
    if kind == "broker":
        return f"broker {key}: {value['status']}"
    if kind == "partition":
        return f"{key}: leader {value['leader']}, ISR {joined(value['isr'])}"
    if kind == "producer_ids":
        return f"producer ids: next {value['next']}"
    return f"{kind} {key}"


def print_row(request: str, response: str, delta: str) -> None:
    print(f"{request:21}{response:28}{delta}".rstrip(), flush=True)


class Demo:
    """Plays two brokers, a client, and a program that polls with one cursor."""

    def __init__(self, quorum: Quorum) -> None:
        self.quorum = quorum
        self.cursor = "0"
        # The epochs of the brokers that send heartbeats.
        self.epochs: dict[int, int] = {}

    def show(self, request: str, response: str, wait_seconds: int = 0) -> None:
        """Prints a response beside what has changed since the previous one."""
        path = f"/v1/deltas?after={self.cursor}&kinds=broker,topic,partition,producer_ids&wait={wait_seconds}"
        page = self.quorum.at_leader(lambda leader: leader.get(path))
        self.cursor = page["cursor"]
        for row in zip_longest([request], [response], map(describe, page["changes"]), fillvalue=""):
            print_row(*row)

    def start_broker(self, broker: int, listener_port: int) -> None:
        cluster, incarnation = self.quorum.at_leader(lambda leader: leader.get("/v1/cluster")), uuid4()
        features = {it["name"]: it["level"] for it in cluster["features"]} | {"kraft.version": cluster["kraft_version"]}
        arguments = broker, incarnation, listener_port, cluster["cluster_id"], features
        epoch = self.quorum.at_leader(lambda leader: frames.broker_registration(leader.kafka_port, *arguments))
        self.show("BrokerRegistration", f"broker {broker} has epoch {epoch}")
        self.show("BrokerHeartbeat", f"broker {broker} is {'fenced' if self.heartbeat(broker, epoch) else 'unfenced'}")
        self.epochs[broker] = epoch

    def heartbeat(self, broker: int, epoch: int) -> bool:
        """A real broker fetches the log. These claim to have all of it."""
        offset = self.quorum.at_leader(lambda leader: leader.get("/v1/quorum"))["high_watermark"] - 1
        return self.quorum.at_leader(lambda leader: frames.broker_heartbeat(leader.kafka_port, broker, epoch, offset))

    def send_heartbeats(self, stop: threading.Event) -> None:
        while not stop.wait(HEARTBEAT_SECONDS):
            for broker, epoch in self.epochs.copy().items():
                self.heartbeat(broker, epoch)

    @contextmanager
    def heartbeats(self) -> Iterator[None]:
        """Sends heartbeats in the background. The last one has its response before the controllers may stop."""
        stop = threading.Event()
        sender = threading.Thread(target=self.send_heartbeats, args=[stop], daemon=True)
        sender.start()
        try:
            yield
        finally:
            stop.set()
            sender.join()

    def create_topic(self) -> None:
        count, factor = self.quorum.at_leader(lambda leader: frames.create_topics(leader.kafka_port, TOPIC, ASSIGNMENT))
        self.show("CreateTopics", f"{count} partitions, {factor} replicas")

    def allocate_producer_ids(self, broker: int) -> None:
        epoch = self.epochs[broker]
        ids = self.quorum.at_leader(lambda leader: frames.allocate_producer_ids(leader.kafka_port, broker, epoch))
        self.show("AllocateProducerIds", f"ids {ids[0]} to {ids[-1]}")

    def request_metadata(self) -> None:
        brokers, leaders = self.quorum.at_leader(lambda leader: frames.metadata(leader.kafka_port, TOPIC))
        self.show("Metadata", f"brokers {joined(brokers)}; leaders {joined(leaders)}")

    def kill_leader(self) -> None:
        leader = self.quorum.leader()
        killed_at = time.monotonic()
        self.quorum.kill(leader)
        successor = self.quorum.leader()
        ms = (time.monotonic() - killed_at) * 1000
        print(f"-- kill -9 of the leader: node {successor.id} leads after {ms:.0f} ms. The cursor stays valid.")

    def run(self) -> None:
        leader = self.quorum.leader()
        print(f"-- Three controllers run, and node {leader.id} leads.")
        print_row("KAFKA FRAME", "RESPONSE", "DELTA FROM /v1/deltas")
        # Clients connect to every broker, so each gets the port of a controller that stays.
        followers = [it for it in self.quorum.controllers if it is not leader]
        for broker in BROKERS:
            self.start_broker(broker, followers.pop().kafka_port)
        self.create_topic()
        self.allocate_producer_ids(BROKERS[0])
        self.request_metadata()
        self.kill_leader()
        self.allocate_producer_ids(BROKERS[0])
        print(
            f"-- Broker {BROKERS[0]} stops its heartbeats. A poll waits until its session of {SESSION_SECONDS} s ends."
        )
        del self.epochs[BROKERS[0]]
        self.show("", "", FENCING_WAIT_SECONDS)
        self.request_metadata()


def main(yakt: str, keeps_cluster: bool) -> None:
    program = shutil.which(yakt) or sys.exit(f"{yakt} is not a program. Set YAKT to the path of yakt, or unset it.")
    # An exception leaves the context below, which cleans up.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _: sys.exit(0 if keeps_cluster else 128 + received))
    with start_quorum(os.path.abspath(program)) as quorum, (demo := Demo(quorum)).heartbeats():
        demo.run()
        if keeps_cluster:
            leader = quorum.leader()
            print("-- The cluster runs until Ctrl-C.")
            print(f"Clients  kcat -L -b {frames.HOST}:{leader.kafka_port}\nConsole  {leader.url}/", flush=True)
            threading.Event().wait()


if __name__ == "__main__":
    if len(sys.argv) < 2 or sys.argv[2:] not in ([], ["--keep"]):
        sys.exit(__doc__)
    main(sys.argv[1], keeps_cluster=len(sys.argv) > 2)
