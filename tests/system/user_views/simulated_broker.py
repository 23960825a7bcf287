"""A second broker that only registers and sends heartbeats, so that it can be fenced and unregistered at once."""

import uuid
from threading import Event, Lock, Thread
from typing import Literal, Self

from harness import frames, ports
from user_views.cluster import HEARTBEAT_MS, LISTENER, SESSION_MS, AuthorizingCluster
from user_views.names import SIMULATED_BROKER, SUPER_USER

type State = Literal["unregistered", "fenced", "unfenced"]

SASL_PLAINTEXT = 2
HEARTBEATS_MAX = SESSION_MS // HEARTBEAT_MS


class SimulatedBroker:
    """As a context manager it sends heartbeats, for which each check of a stop waits."""

    def __init__(self, cluster: AuthorizingCluster) -> None:
        self.cluster_id, self.port = cluster.id, ports.take()
        self.kafka = cluster.controller_client(SUPER_USER)
        self.state: State = "unregistered"
        self.epoch = -1
        # The lock protects the connection and the state.
        self.lock, self.has_ended = Lock(), Event()
        self.thread = Thread(target=self.send_heartbeats)

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.has_ended.set()
        self.thread.join()

    def change_state(self, state: State, rack: str | None) -> None:
        """The rack counts only for a new registration."""
        with self.lock:
            if self.state == "unregistered":
                self.register(rack)
            self.state = state
            if state == "unregistered":
                self.kafka.require("UnregisterBroker", broker_id=SIMULATED_BROKER)
            else:
                self.send_heartbeat()
                self.kafka.require("AllocateProducerIds", broker_id=SIMULATED_BROKER, broker_epoch=self.epoch)

    def register(self, rack: str | None) -> None:
        listener = {"name": LISTENER, "host": "127.0.0.1", "port": self.port, "security_protocol": SASL_PLAINTEXT}
        features = [
            {"name": name, "min_supported_version": low, "max_supported_version": high}
            for name, low, high in frames.FEATURES
        ]
        self.epoch = self.kafka.require(
            "BrokerRegistration",
            broker_id=SIMULATED_BROKER,
            cluster_id=self.cluster_id,
            incarnation_id=uuid.uuid4(),
            listeners=[listener],
            features=features,
            rack=rack,
            log_dirs=[uuid.uuid4()],
            previous_broker_epoch=-1,
        )["broker_epoch"]

    def send_heartbeats(self) -> None:
        for _ in range(HEARTBEATS_MAX):
            if self.has_ended.wait(HEARTBEAT_MS / 1000):
                return
            with self.lock:
                if self.state == "unfenced":
                    self.send_heartbeat()

    def send_heartbeat(self) -> None:
        self.kafka.require(
            "BrokerHeartbeat",
            broker_id=SIMULATED_BROKER,
            broker_epoch=self.epoch,
            current_metadata_offset=frames.CAUGHT_UP,
            want_fence=self.state == "fenced",
        )
