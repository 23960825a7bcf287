"""Undoes a deployment on two stock brokers, of which one keeps records for a second by its file."""

import re

from confluent_kafka import Consumer, TopicPartition

from harness import clients
from harness.moves_cluster import BROKER, MovesCluster
from harness.progress import say, until

DAY = 86_400_000
RECORDS = 300
RETENTION_IN_FILE = {1: 365 * DAY, 2: 1000}


def fill(cluster: MovesCluster, topic: str) -> None:
    assert clients.produce(cluster.servers(), topic, range(RECORDS)) == RECORDS


def count(cluster: MovesCluster, topic: str) -> int:
    return len(set(clients.read_all(cluster.servers(), topic, **{"enable.auto.commit": False})[0]))


def await_deletion(cluster: MovesCluster, topic: str) -> None:
    """Asks for the offsets, because a consumer would wait for records that are deleted while it reads."""
    consumer = Consumer({"bootstrap.servers": cluster.servers(), "group.id": "offsets", **clients.QUIET})
    partition = TopicPartition(topic, 0)
    until(f"{topic} has lost its records", lambda: clients.watermarks(consumer, partition) == (RECORDS, RECORDS), pause=0.5)
    consumer.close()


def await_retention_check(cluster: MovesCluster, name: str) -> None:
    """A topic that inherits the retention of broker 2 has lost its records, so the others would have, too."""
    clients.create_topic_on(cluster.servers(), name, [2], retention_ms=1000)
    fill(cluster, name)
    await_deletion(cluster, name)


def restore(cluster: MovesCluster, *options: str) -> str:
    """Returns the code in the printed command."""
    done = cluster.run("restore", *options)
    lines = [line for line in (done.stdout + done.stderr).splitlines()[1:] if "check" not in line]
    say(re.sub(r"  yakt restore .* --confirm \S+", "  yakt restore … --confirm CODE", "\n".join(lines)))
    say(f"exit status {done.returncode}")
    return done.stdout.split()[-1]


def main() -> None:
    with MovesCluster("undo-deployment", controllers=1, brokers=2) as cluster:
        cluster.add_controllers()
        for id, retention in RETENTION_IN_FILE.items():
            cluster.add_broker(id, wait=False, **BROKER, log_retention_ms=retention)
        cluster.await_brokers()
        servers = cluster.servers()
        clients.create_topic_at(servers, "__consumer_offsets", [[1]])
        clients.create_topic_on(servers, "orders", [1])
        clients.create_topic_on(servers, "journal", [2], retention_ms=-1)
        clients.create_topic_on(servers, "metrics", [2])
        moment = str(cluster.ask("/v1/diff?from=now")["to"]["offset"])

        # The journal stays whole only if its own value returns before the default of its broker is removed.
        clients.alter(servers, "BROKER", "2", "log.retention.ms", "-1")
        clients.alter(servers, "TOPIC", "journal", "retention.ms", None)
        clients.alter(servers, "TOPIC", "orders", "retention.ms", str(DAY))
        clients.create_topic_on(servers, "new", [2], retention_ms=DAY)
        topics = ("orders", "journal", "metrics", "new")
        for topic in topics:
            fill(cluster, topic)

        say("## --yes alone")
        code = restore(cluster, "--at", moment, "--configs", "--yes")
        await_retention_check(cluster, "check-1")
        say(", ".join(f"{topic} has {count(cluster, topic)} records" for topic in topics))

        say("## with the code")
        restore(cluster, "--at", moment, "--configs", "--confirm", code)
        await_retention_check(cluster, "check-2")
        await_deletion(cluster, "metrics")
        say(", ".join(f"{topic} has {count(cluster, topic)} records" for topic in topics))
        cluster.check_brokers()


main()
