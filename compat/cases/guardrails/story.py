"""Follows what the refusals and the commands say, on three stock brokers whose files have different retentions."""

import os
import re
import time
import warnings
from collections.abc import Callable

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import ConfigResource

from harness import clients
from harness.moves_cluster import BROKER, MovesCluster
from harness.node import run_yakt
from harness.progress import TIMEOUT_SECONDS, note, say, until

DAY = 86_400_000
RECORDS = 500
RETENTION_IN_FILE = {1: 365 * DAY, 2: 365 * DAY, 3: 1000}
FILE = BROKER | {
    "log.segment.delete.delay.ms": 3_600_000,
    "log.cleaner.backoff.ms": 500,
    "auto.create.topics.enable": "false",
}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500"}


def fill(cluster: MovesCluster, topic: str, brokers: list[int], **configs: object) -> None:
    """The records have ten keys. The last one begins a new segment in a compacted topic."""
    clients.create_topic_on(cluster.servers(), topic, brokers, **configs)
    producer = Producer({"bootstrap.servers": cluster.servers(), "batch.size": 16_384, **clients.QUIET})
    for number in range(RECORDS):
        if number == RECORDS - 1:
            assert producer.flush(TIMEOUT_SECONDS) == 0
            time.sleep(0.6)
        producer.produce(topic, str(number).ljust(2000), key=str(number % 10))
    assert producer.flush(TIMEOUT_SECONDS) == 0


def count(cluster: MovesCluster, topic: str) -> int:
    return len(set(clients.read_all(cluster.servers(), topic)[0]))


def say_records(cluster: MovesCluster, topic: str, replicas: int = 1) -> None:
    def partition() -> dict | None:
        [it] = cluster.partitions(f"topic={topic}")
        return it if it["leader"] >= 0 and len(it["isr"]) == len(it["replicas"]) == replicas else None

    until(f"{topic} has {replicas} replicas in sync", partition)
    cluster.settle()
    say(f"  {topic} has {count(cluster, topic)} records; replicas in sync: {replicas}")


def outcome(change: Callable[[], object]) -> str:
    try:
        change()
    except KafkaException as error:
        return error.args[0].str().split(" To allow it")[0]
    return "accepted"


def replace_configs(cluster: MovesCluster, topic: str, configs: dict[str, str]) -> str:
    """AlterConfigs, which deletes the keys that it omits."""
    admin, resource = clients.admin(cluster.servers()), ConfigResource("topic", topic, configs)
    with warnings.catch_warnings(action="ignore"):
        return outcome(lambda: admin.alter_configs([resource])[resource].result(TIMEOUT_SECONDS))


def alter(cluster: MovesCluster, kind: str, name: str, key: str, value: object) -> str:
    text = None if value is None else str(value)
    return outcome(lambda: clients.alter(cluster.servers(), kind, name, key, text))


def protection(cluster: MovesCluster) -> None:
    say("## protection")
    for suffix in ("", "-unprotected"):
        fill(cluster, "omitted" + suffix, [3], retention_ms=7 * DAY)
        fill(cluster, "versions" + suffix, [3], min_compaction_lag_ms=365 * DAY, **COMPACTED)
    fill(cluster, "inherits", [1])
    cluster.command("policy", "--protect", "omitted,versions,inherits")
    for topic in ("omitted", "inherits"):
        shorter = lambda it=topic: alter(cluster, "TOPIC", it, "retention.bytes", 1)
        until("the brokers have reported their files", lambda it=shorter: "cannot be lowered" in it(), pause=0.2)

    for suffix in ("", "-unprotected"):
        say(replace_configs(cluster, "omitted" + suffix, {"max.message.bytes": "2000000"}))
        say(replace_configs(cluster, "versions" + suffix, COMPACTED))
    say(alter(cluster, "TOPIC", "inherits", "retention.ms", 30 * DAY))
    say(alter(cluster, "BROKER", "1", "log.retention.ms", 30 * DAY))
    plan = os.path.join(cluster.folder, "plan.json")
    with open(plan, "w") as file:
        file.write('{"version": 1, "partitions": [{"topic": "inherits", "partition": 0, "replicas": [3]}]}')
    said = cluster.tools(
        f"kafka-reassign-partitions --bootstrap-server {cluster.servers()} --reassignment-json-file {plan} --execute"
    )
    say("".join(re.findall(r"Topic inherits is protected.*?broker 3\.", said)) or said)
    say(alter(cluster, "TOPIC", "inherits", "retention.ms", 400 * DAY))
    say(alter(cluster, "TOPIC", "inherits", "retention.ms", None))

    # The same changes delete records of the unprotected topics, so the broker has had time for it.
    for topic in ("omitted-unprotected", "versions-unprotected"):
        until(f"{topic} has lost records", lambda it=topic: count(cluster, it) < RECORDS, pause=0.5)
        say(f"  {topic} has lost records")
    for topic in ("omitted", "versions", "inherits"):
        say_records(cluster, topic)
    cluster.command("policy", "--unprotect", "omitted,versions,inherits", "--yes")


def undo(cluster: MovesCluster, topic: str, await_stop: Callable[[int], object]) -> int:
    """The steps of docs/lost-topic.md. Returns the broker that `yakt restore` names."""
    broker = int(re.findall(r"Stop broker (\d)", cluster.command("restore", "--topic", topic))[0])
    say(f"restore names broker {broker}")
    cluster.brokers[broker].terminate()
    await_stop(broker)
    say(cluster.command("restore", "--topic", topic).splitlines()[1])
    strays = ["strays", "-c", os.path.join(cluster.folder, f"{broker}.properties"), "--topic", topic]
    listed = run_yakt(*strays)
    note(listed.stdout + listed.stderr)
    restored = run_yakt(*strays, "--confirm", listed.stdout.split()[-1])
    say((restored.stdout + restored.stderr).rstrip())
    cluster.brokers[broker].start(wait=False)
    cluster.await_brokers()
    return broker


def undo_beside_other_topics(cluster: MovesCluster) -> None:
    say("## undo, while brokers 1 and 3 have the only replicas of other topics")
    fill(cluster, "deleted", [1, 2, 3], retention_ms=-1)
    clients.delete_topic(cluster.servers(), "deleted")
    undo(cluster, "deleted", lambda _: say_records(cluster, "inherits"))
    say_records(cluster, "deleted", replicas=3)
    clients.delete_topic(cluster.servers(), "deleted")


def undo_during_decommission(cluster: MovesCluster) -> None:
    say("## undo during a decommission")
    fill(cluster, "orders", [2], retention_ms=-1, min_insync_replicas=1)
    cluster.command("decommission", "2", "--throttle", "10kB", "--yes")
    cluster.await_copies()
    clients.delete_topic(cluster.servers(), "orders")
    undo(cluster, "orders", lambda id: until(f"broker {id} is unregistered", lambda: id not in cluster.broker_ids()))
    cluster.command("moves", "--throttle", "50MB")
    cluster.await_state("empty")
    say(f"  the decommission has emptied broker 2: {2 not in cluster.replicas()['orders', 0]}")
    say_records(cluster, "orders")
    cluster.command("decommission", "2", "--cancel")


def repair_under_rules(cluster: MovesCluster) -> None:
    say("## repair under rules")
    fill(cluster, "old", [1], retention_ms=-1)
    rules = cluster.write("rules", {"all.replication.factor": "3..", "all.config.min.insync.replicas": "2.."})
    cluster.command("policy", "--file", rules, "--yes")
    refused = cluster.run("replication-factor", "3", "--topic", "old", "--yes")
    key, value = re.findall(r"Set (min\.insync\.replicas)=(\d)", refused.stdout + refused.stderr)[0]
    say(f"{key}={value}: {alter(cluster, 'TOPIC', 'old', key, value)}")
    cluster.command("replication-factor", "3", "--topic", "old", "--yes")
    say_records(cluster, "old", replicas=3)
    say(f"{key} is deleted: {alter(cluster, 'TOPIC', 'old', key, None)}")
    say(f"{key}={value}: {alter(cluster, 'TOPIC', 'old', key, value)}")


def main() -> None:
    with MovesCluster("guardrails", controllers=1, brokers=3) as cluster:
        cluster.add_controllers()
        for id, retention in RETENTION_IN_FILE.items():
            cluster.add_broker(id, wait=False, **FILE, log_retention_ms=retention)
        cluster.await_brokers()
        # Broker 2 gets no offsets, so that the deletion of a topic can empty it.
        clients.create_topic_at(cluster.servers(), "__consumer_offsets", [[1, 3]] * 5)
        protection(cluster)
        undo_beside_other_topics(cluster)
        undo_during_decommission(cluster)
        repair_under_rules(cluster)
        cluster.check_brokers()


main()
