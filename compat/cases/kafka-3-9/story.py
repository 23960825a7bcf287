"""One broker of Kafka 3.9. With the subject kafka, the controller is of that release, too."""

import os
import struct

from confluent_kafka import KafkaException

from harness import clients, frames
from harness.progress import say
from harness.stock import StockCluster, environment_of, older_version

VERSION = older_version("3.9")
AUTHORIZER = {
    "authorizer_class_name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super_users": "User:ANONYMOUS",
}
CREATE_ACLS, DELETE_ACLS = 30, 31
TIMEOUT = struct.pack(">i", 60_000)
SETTINGS = [
    "segment.bytes=10000",
    "segment.bytes=13",
    "cleanup.policy=compact,compact",
    "cleanup.policy=compact,other",
    "message.downconversion.enable=false",
    "message.timestamp.difference.max.ms=1000",
    "message.format.version=0.10.2",
    "message.format.version=2.8.1",
    "message.format.version=3.3-IV3",
    "message.format.version=2.9",
    "remote.copy.lag.ms=5",
    "internal.segment.bytes=100",
    "min.cleanable.dirty.ratio=1.1",
]


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(*items: bytes) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def send(address: str, key: int, version: int, body: bytes) -> bytes:
    """The response to a request without tagged fields, after its header."""
    connection = frames.Connection(address)
    with connection.socket:
        request = struct.pack(">hhi", key, version, 1) + string("old-client") + body
        connection.socket.sendall(struct.pack(">i", len(request)) + request)
        return connection.receive(struct.unpack(">i", connection.receive(4))[0])[4:]


def send_removed_versions(broker: str) -> None:
    configs = array(string("flush.ms") + string("5"))
    topics = array(string("old") + struct.pack(">ih", -1, -1) + array(bytes(4) + array(b"\0\0\0\1")) + configs)
    acls = array(b"\x02" + string("old") + string("User:a") + string("*") + b"\x03\x03")
    for what, key, version, body in [
        ("CreateTopics, validate only", frames.CREATE_TOPICS, 1, topics + TIMEOUT + b"\1"),
        ("CreateTopics", frames.CREATE_TOPICS, 0, topics + TIMEOUT),
        ("CreateTopics again", frames.CREATE_TOPICS, 0, topics + TIMEOUT),
        ("CreateTopics again", frames.CREATE_TOPICS, 1, topics + TIMEOUT + b"\0"),
        ("CreateAcls", CREATE_ACLS, 0, acls),
        ("DeleteAcls", DELETE_ACLS, 0, acls),
        ("DeleteTopics", frames.DELETE_TOPICS, 0, array(string("old")) + TIMEOUT),
        ("DeleteTopics again", frames.DELETE_TOPICS, 0, array(string("old")) + TIMEOUT),
    ]:
        say(f"{what}, version {version}: {send(broker, key, version, body)!r}")


def alter_configurations(broker: str) -> None:
    clients.create_topic(broker, "configured", 1)
    for setting in SETTINGS:
        try:
            clients.alter(broker, "TOPIC", "configured", *setting.split("="))
            say(f"{setting}: accepted")
        except KafkaException as failure:
            say(f"{setting}: {failure.args[0].name()}, {failure.args[0].str()}")


os.environ.update(environment_of(VERSION))
with StockCluster("kafka-3-9", controllers=1, brokers=1) as cluster:
    cluster.add_controllers(release="3.9", **AUTHORIZER)
    cluster.add_broker(1, version=VERSION, **AUTHORIZER)
    at = cluster.at_brokers
    clients.create_topic(at, "orders", 3, segment_bytes=10_000, message_format_version="2.8")
    acknowledged = clients.produce(at, "orders", range(1_000), **{"batch.size": 5_000, "enable.idempotence": True})
    say(f"acknowledged: {acknowledged}, read: {sum(map(len, clients.read_all(at, 'orders').values()))}")
    send_removed_versions(at)
    alter_configurations(at)
    cluster.settle()
    cluster.check_brokers()
