"""Clients that know YAKt's address alone, and were there before the brokers."""

import subprocess
import threading

from harness import clients
from harness.progress import TIMEOUT_SECONDS, say, until
from harness.stock import StockCluster

OFFSETS = "__consumer_offsets"
# As where nobody has configured anything: Kafka's own defaults, and nothing about internal topics.
UNTOUCHED = {
    "offsets_topic_replication_factor": None,
    "default_replication_factor": None,
    "min_insync_replicas": None,
}


def kcat(servers: str, *arguments: str, text: str = "") -> str:
    done = subprocess.run(["kcat", "-b", servers, *arguments], input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stderr
    return done.stdout


def replicas(cluster: StockCluster) -> set[tuple[int, int]]:
    """How many replicas the partitions of __consumer_offsets have, and how many of them are in sync."""
    found = clients.described(clients.admin(cluster.at_start), OFFSETS)
    return {(len(it.replicas), len(it.isrs)) for it in found.values()}


with StockCluster("first", controllers=1, brokers=3) as cluster:
    at = cluster.at_start
    cluster.add_controllers(**UNTOUCHED)
    read: list[str] = []
    early = threading.Thread(target=lambda: read.extend(clients.read_by_group(at, "new", "early", 100)), daemon=True)
    early.start()
    cluster.add_broker(1, **UNTOUCHED)
    kcat(at, "-P", "-t", "new", text="".join(f"{i}\n" for i in range(100)))
    early.join(TIMEOUT_SECONDS)
    say(f"kcat produces to a topic that was not there, and a group that was waiting reads {len(set(read))} of 100")
    say(f"a producer of librdkafka does so, too: {clients.produce(at, 'newer', range(100))} of 100")
    say(f"replicas of {OFFSETS}, and in sync: {replicas(cluster)}")
    cluster.add_broker(2, **UNTOUCHED)
    cluster.add_broker(3, **UNTOUCHED)
    until("all brokers hold it", lambda: replicas(cluster) == {(3, 3)})
    # The next request can go to another broker, which must know the new replicas, too.
    cluster.settle()
    say(f"after two more brokers have come: {replicas(cluster)}")
    clients.create_topic_on(cluster.at_brokers, "kept", [2, 3])
    say(f"another group begins: {clients.produce(at, 'kept', range(100))} written, {len(clients.read_by_group(at, 'kept', 'late', 60))} read")
    cluster.brokers[1].kill()
    say(f"it goes on without the first broker: {len(clients.read_by_group(at, 'kept', 'late', 40))} read")
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
