"""Five clients create topics, each of which takes three seconds, and refresh their metadata meanwhile."""

import os
import subprocess
import threading
from collections.abc import Callable

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin import NewTopic as ConfluentTopic
from kafka.admin import KafkaAdminClient, NewTopic
from kafka.errors import KafkaError

from harness import slow_controller
from harness.progress import note, say
from harness.stock import COMPAT, JAVA, StockCluster

TOPICS_EACH = 3
CREATE_TOPICS, ENVELOPE = 19, 58
DELAY_SECONDS = 3


def librdkafka(servers: str, names: list[str]) -> None:
    admin = AdminClient({"bootstrap.servers": servers, "topic.metadata.refresh.interval.ms": 300, "log_level": 0})
    for name in names:
        admin.list_topics(timeout=10)
        try:
            admin.create_topics([ConfluentTopic(name, 1, 1)])[name].result(30)
        except KafkaException as error:
            note(f"librdkafka: {name}: {error}")
            return
    served.add("librdkafka")


def kafka_python(servers: str, names: list[str]) -> None:
    admin = KafkaAdminClient(bootstrap_servers=servers, metadata_max_age_ms=300)
    for name in names:
        admin.list_topics()
        try:
            admin.create_topics([NewTopic(name, num_partitions=1, replication_factor=1)])
        except KafkaError as error:
            note(f"kafka-python: {name}: {error}")
            return
    served.add("kafka-python")


def java(servers: str, names: list[str]) -> None:
    program = os.path.join(COMPAT, "cases", "slow-requests", "SlowRequest.java")
    said = run([*JAVA, program, *names], servers)
    if all(f"created {name}\n" in said for name in names):
        served.add("Java")


def go(servers: str, _names: list[str]) -> None:
    """franz-go and Sarama, with all that they do in the case clients."""
    said = run([os.path.join(os.environ["BIN"], "clients")], servers)
    served.update(client for client in ("franz-go", "Sarama") if f"## {client}: admin\na topic is created" in said)


def run(command: list[str], servers: str) -> str:
    environment = dict(os.environ, BOOTSTRAP=servers)
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=200, env=environment)
    note(done.stdout + done.stderr)
    return done.stdout


# Clients that got an answer to each request.
served: set[str] = set()
# One for each program.
PROGRAMS: list[Callable[[str, list[str]], None]] = [librdkafka, kafka_python, java, go]

with StockCluster("slow", controllers=1, brokers=1) as cluster:
    at = cluster.controller_addresses[3001]
    slow_controller.start(cluster, lambda key: DELAY_SECONDS if key in (CREATE_TOPICS, ENVELOPE) else 0)
    cluster.add_broker(1)
    note("the broker is up")
    threads = [
        threading.Thread(target=program, args=(at, [f"{program.__name__}-{i}" for i in range(TOPICS_EACH)]))
        for program in PROGRAMS
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    for client in ("Java", "Sarama", "franz-go", "kafka-python", "librdkafka"):
        say(f"{client} got an answer to each request: {client in served}")
    cluster.check_brokers()
