"""Runs the changelog's repair on internal topics that got 50 partitions while their brokers were running with 5."""

import os
import re
import subprocess
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from harness import clients
from harness.progress import TIMEOUT_SECONDS, say, until
from harness.stock import StockCluster

CHANGELOG = Path(os.environ["COMPAT"]).parent / "CHANGELOG.md"
OFFSETS = {f"billing-{number}": 40 + number for number in range(7)} | {"name with blanks": 47}
TOOLS = {
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
}


def consumer(group: str) -> Consumer:
    return Consumer({"bootstrap.servers": cluster.at_brokers, "group.id": group, "enable.auto.commit": False, **clients.QUIET})


def kept_count() -> int:
    committed = {group: consumer(group).committed([TopicPartition("orders", 0)], TIMEOUT_SECONDS)[0].offset for group in OFFSETS}
    return len(committed.items() & OFFSETS.items())


def run_command(marker: str) -> str:
    """Runs the command of the changelog that has this text."""
    commands = re.findall(r"(?m)^ +\$ ((?:.*\\\n)*.*)", CHANGELOG.read_text())
    command = next(it for it in commands if marker in it).replace("b1:9092", cluster.at_brokers)
    environment = os.environ | {"PATH": f"{cluster.folder}:{os.environ['PATH']}"}
    done = subprocess.run(["sh", "-ec", command], cwd=cluster.folder, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def restart_brokers() -> None:
    for broker in cluster.brokers.values():
        broker.terminate()
        broker.start(wait=False)
        cluster.await_brokers()
        until("all replicas are in sync", lambda: cluster.http_json(3001, "/v1/partitions?state=under_replicated")["total"] == 0)


with StockCluster("repair", controllers=1, brokers=2) as cluster:
    for name, main_class in TOOLS.items():
        Path(cluster.folder, name).write_text(f'#!/bin/sh\nexec $JAVA {main_class} "$@"\n')
        Path(cluster.folder, name).chmod(0o755)
    cluster.add_controllers()
    cluster.add_broker(1, wait=False)
    cluster.add_broker(2)
    clients.create_topic(cluster.at_brokers, "orders", 1)
    for name in ["__consumer_offsets", "__transaction_state"]:
        clients.create_topic(cluster.at_brokers, name, 50, cleanup_policy="compact")
    clients.produce(cluster.at_brokers, "orders", range(100))
    for group, offset in OFFSETS.items():
        consumer(group).commit(offsets=[TopicPartition("orders", 0, offset)], asynchronous=False)

    say("## The repair of the changelog")
    say(f"partition counts: {re.findall(r'PartitionCount: ([0-9]+)', run_command('PartitionCount'))}")
    run_command("--export")
    restart_brokers()
    say(f"the restart has lost offsets: {kept_count() < len(OFFSETS)}")
    run_command("--from-file")
    restart_brokers()
    say(f"after the import and another restart, {kept_count()} of {len(OFFSETS)} groups have their offsets")
    clients.transaction(clients.transactional(cluster.at_brokers, "writer"), "orders", ["last"], commit=True)
    say(f"a transaction works, and orders has {len(clients.read_all(cluster.at_brokers, 'orders')[0])} records")
