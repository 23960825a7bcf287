"""Writes or counts numbered records from a host of the examples. It uses librdkafka, which starts faster than a JVM.

usage: records.py write|count TOPIC FIRST END [CLIENT.properties] [HOST:PORT]
"""

import re
import socket
import ssl
import sys
import time
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, PartitionMetadata

TIMEOUT_SECONDS = 90
ADMIN_FILES = [Path(it, "admin.properties") for it in ("/root", "/etc/kafka", "/etc/yakt")]

Settings = dict[str, str | int]


def has_tls(servers: list[str]) -> bool:
    """Whether the first of these listeners that accepts a connection has TLS."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    for server in servers:
        host, port = server.split(":")
        try:
            connection = socket.create_connection((host, int(port)), 10)
        except OSError:
            continue
        try:
            context.wrap_socket(connection).close()
        except OSError:
            return False
        return True
    raise ConnectionError(f"no broker listens at {servers}")


def login(file: Path) -> Settings:
    """librdkafka's settings for a file of Kafka's client settings."""
    keys = dict(re.findall(r"^([\w.]+)=(.*)$", file.read_text().replace("\\\n", ""), re.MULTILINE))
    keys |= dict(re.findall(r'(username|password)="(.*?)"', keys.get("sasl.jaas.config", "")))
    names = {
        "security.protocol": "security.protocol",
        "sasl.mechanism": "sasl.mechanism",
        "sasl.username": "username",
        "sasl.password": "password",
        "ssl.ca.location": "ssl.truststore.location",
        "ssl.key.location": "ssl.keystore.location",
        "ssl.certificate.location": "ssl.keystore.location",
    }
    return {ours: keys[theirs] for ours, theirs in names.items() if theirs in keys}


def settings(options: list[str]) -> Settings:
    hosts = [socket.gethostname(), *re.findall(r" (b\d+)$", Path("/etc/hosts").read_text(), re.MULTILINE)]
    servers = [it for it in options if ":" in it] or [f"{it}:9092" for it in dict.fromkeys(hosts)]
    files = [Path(it) for it in options if ":" not in it]
    if not files and any(it.exists() for it in ADMIN_FILES) and has_tls(servers):
        files = [it for it in ADMIN_FILES if it.exists()]
    return {
        "bootstrap.servers": ",".join(servers),
        "log_level": 0,
        "reconnect.backoff.max.ms": 500,
        "topic.metadata.refresh.interval.ms": 1000,
        **(login(files[0]) if files else {}),
    }


def partitions(client: AdminClient | Consumer, topic: str) -> dict[int, PartitionMetadata]:
    """It asks for all topics, because a request for one topic could create it."""
    found = client.list_topics(timeout=10).topics.get(topic)
    if not found:
        raise LookupError(f"topic {topic} does not exist")
    return found.partitions


def write(client: Settings, topic: str, missing: set[int], deadline: float) -> None:
    """Removes the numbers that were acknowledged from `missing`."""
    admin = AdminClient(client)
    cluster = admin.list_topics(timeout=10)
    if topic not in cluster.topics:
        admin.create_topics([NewTopic(topic, 3, min(3, len(cluster.brokers)))])[topic].result(10)
    count = len(partitions(admin, topic))
    producer = Producer({**client, "acks": "all", "message.timeout.ms": 10_000})
    errors: list[KafkaError] = []
    for number in sorted(missing):
        producer.produce(
            topic,
            f"record {number}",
            partition=number % count,
            on_delivery=lambda error, _, number=number: errors.append(error) if error else missing.discard(number),
        )
    producer.flush(max(deadline - time.monotonic(), 1))
    if errors:
        raise KafkaException(errors[0])


def count(client: Settings, topic: str, missing: set[int], deadline: float) -> None:
    """Removes the numbers that were read from `missing`."""
    consumer = Consumer({**client, "group.id": "count", "enable.auto.commit": False, "fetch.wait.max.ms": 100})
    consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in partitions(consumer, topic)])
    end = min(deadline, time.monotonic() + 10)
    while missing and time.monotonic() < end:
        for message in consumer.consume(1000, 0.1):
            if not message.error() and (found := re.fullmatch(rb"record (\d+)", message.value() or b"")):
                missing.discard(int(found.group(1)))
    consumer.close()


def main(task: str, topic: str, first: str, end: str, *options: str) -> None:
    missing = set(range(int(first), int(end)))
    total, cause = len(missing), ""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while missing and time.monotonic() < deadline:
        try:
            {"write": write, "count": count}[task](settings(list(options)), topic, missing, deadline)
        except (KafkaException, OSError, LookupError) as error:
            cause = f"; the last error: {error}"
            time.sleep(0.5)
    if missing:
        state = "not acknowledged" if task == "write" else "missing"
        raise SystemExit(f"{len(missing)} of {total} records of {topic} are {state}{cause}")


if __name__ == "__main__":
    main(*sys.argv[1:])
