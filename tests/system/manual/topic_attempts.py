"""Creates and lists a topic in 20 new sessions of each stock client. No attempt may fail.

usage: topic_attempts.py HOST:PORT
"""

import asyncio
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import aiokafka.admin
import confluent_kafka.admin
import kafka.admin

ATTEMPTS = 20
TIMEOUT_SECONDS = 60
GO_PROGRAM = Path(__file__).resolve().parents[3] / "target/compat/bin/create-topic"


def with_kafka_python(address: str, topic: str) -> list[str]:
    with closing(kafka.admin.KafkaAdminClient(bootstrap_servers=address)) as admin:
        admin.create_topics([kafka.admin.NewTopic(topic, 1, 1)])
        return admin.list_topics()


def with_confluent_kafka(address: str, topic: str) -> list[str]:
    admin = confluent_kafka.admin.AdminClient({"bootstrap.servers": address})
    admin.create_topics([confluent_kafka.admin.NewTopic(topic, 1, 1)])[topic].result(TIMEOUT_SECONDS)
    return list(admin.list_topics(timeout=TIMEOUT_SECONDS).topics)


def with_aiokafka(address: str, topic: str) -> list[str]:
    async def session() -> list[str]:
        admin = aiokafka.admin.AIOKafkaAdminClient(bootstrap_servers=address)
        try:
            await admin.start()
            await admin.create_topics([aiokafka.admin.NewTopic(topic, 1, 1)])
            return await admin.list_topics()
        finally:
            await admin.close()

    return asyncio.run(session())


def with_franz_go(address: str, topic: str) -> list[str]:
    return output_lines(str(GO_PROGRAM), address, topic)


def with_java_tools(address: str, topic: str) -> list[str]:
    output_lines("kafka-topics.sh", "--bootstrap-server", address, "--create", "--topic", topic)
    return output_lines("kafka-topics.sh", "--bootstrap-server", address, "--list")


def output_lines(*command: str) -> list[str]:
    return subprocess.check_output(command, text=True, timeout=TIMEOUT_SECONDS).splitlines()


CLIENTS = {
    "kafka-python": with_kafka_python,
    "confluent-kafka": with_confluent_kafka,
    "aiokafka": with_aiokafka,
    "franz-go": with_franz_go,
    "java-tools": with_java_tools,
}


def main(address: str) -> None:
    for name, create_and_list in CLIENTS.items():
        for attempt in range(ATTEMPTS):
            topic = f"{name}-{attempt}"
            if topic not in create_and_list(address, topic):
                raise SystemExit(f"topic {topic} is not listed")
        print(f"{name}: {ATTEMPTS} of {ATTEMPTS}", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
