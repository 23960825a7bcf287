"""A broker without a process, whose only partition gets the mark of a changed directory."""

import os
import ssl
import struct
import uuid

from generated_config import CONTROLLER_PORT, host
from stand_ins import PodCluster

from harness import frames
from harness.frames import TAGS, array, text
from harness.progress import until
from harness.stock import RUN

ASSIGN_REPLICAS_TO_DIRS = 73
TOPIC = "marked"
# Only a partition with several replicas is marked. The second broker stays fenced.
REPLICAS = (9, 10)


class MarkedBroker(frames.Broker):
    def __init__(self, cluster: PodCluster):
        self.cluster, self.advertise = cluster, "127.0.0.1:1"
        self.connect()
        self.cluster_id = frames.cluster_id(self.connection)
        for id in reversed(REPLICAS):
            self.id = id
            self.start_with_new_disk()
        self.unfence()
        topic_id = self.create_topic()
        until("the broker shuts down", lambda: self.heartbeat(want_shut_down=True)[3])
        self.start_with_new_disk()
        topics = array([topic_id + array([struct.pack(">i", 0) + TAGS]) + TAGS])
        body = struct.pack(">iq", self.id, self.epoch) + array([self.directory.bytes + topics + TAGS]) + TAGS
        assert self.connection.call(ASSIGN_REPLICAS_TO_DIRS, 0, body).take("4xh") == 0

    def connect(self) -> None:
        """To the leader, with the operator's certificate."""
        operator = self.cluster.connect()
        name = host(int(until("a controller leads", lambda: (it := operator.attempt("leader")).isdigit() and it)))
        context = ssl.create_default_context(cafile=os.path.join(RUN, "trusted.crt"))
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(self.cluster.operators_certificate)
        self.connection = frames.Connection(f"{name}:{CONTROLLER_PORT}")
        self.connection.socket = context.wrap_socket(self.connection.socket, server_hostname=name)

    def start_with_new_disk(self) -> None:
        self.incarnation, self.directory = uuid.uuid4(), uuid.uuid4()
        until("the broker is registered", lambda: self.register() == 0)

    def create_topic(self) -> bytes:
        """Returns its id."""
        partition = struct.pack(">i", 0) + array([struct.pack(">i", id) for id in REPLICAS]) + TAGS
        topic = text(TOPIC) + struct.pack(">ih", -1, -1) + array([partition]) + array([]) + TAGS
        answer = self.connection.call(frames.CREATE_TOPICS, 7, array([topic]) + struct.pack(">i?", 10_000, False) + TAGS)
        answer.take("i")
        answer.varint()
        answer.text()
        topic_id, error = answer.take("16sh")
        assert error == 0, error
        return topic_id

    def remove(self) -> None:
        """This ends the mark."""
        self.connect()
        assert frames.delete_topic(self.connection, TOPIC) == 0
        for id in REPLICAS:
            self.id = id
            assert frames.unregister(self) == 0
