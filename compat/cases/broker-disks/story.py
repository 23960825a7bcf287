"""Broker 1 has two directories, broker 2 one. What is told is what the metadata log says in the end."""

import os
import shutil
import struct

from harness import clients, frames
from harness.metadata import Metadata
from harness.progress import say, until
from harness.stock import StockCluster, format_node

ALTER_REPLICA_LOG_DIRS = 34
PARTITIONS = 4
# A broker notices within this time that it cannot write.
NOTICE = {"replica_high_watermark_checkpoint_interval_ms": 300, "log_flush_offset_checkpoint_interval_ms": 300}
ONE_IS_ENOUGH = {"min_insync_replicas": 1}


def all_placed(cluster, topic):
    """Waits until all replicas of broker 1 are said to be in a directory that it has."""

    def placed():
        now = Metadata(cluster)
        places = now.places(topic, 1)
        return now if places and set(places.values()) <= now.directories[1] else None

    return until(f"the replicas of {topic} have directories", placed)


def directory_id(path):
    with open(os.path.join(path, "meta.properties")) as file:
        return next(line.strip().split("=", 1)[1] for line in file if line.startswith("directory.id="))


def move(cluster, path, topic, partition):
    """Tells broker 1 to move its replica to the directory with this path."""
    moved = frames.text(topic) + frames.array([struct.pack(">i", partition)]) + frames.TAGS
    into = frames.text(path) + frames.array([moved]) + frames.TAGS
    connection = frames.Connection(cluster.broker_addresses[1])
    answer = connection.call(ALTER_REPLICA_LOG_DIRS, 2, frames.array([into]) + frames.TAGS)
    answer.take("i")
    answer.varint()
    answer.text()
    answer.varint()
    _partition, error = answer.take("ih")
    return error


def whole(cluster, client, topic, isr):
    def is_so():
        found = clients.described(client, topic).values()
        return len(found) == PARTITIONS and all(sorted(it.isrs) == isr and it.leader == 1 for it in found)

    until(f"broker 1 leads {topic}, and {isr} are in sync", is_so)


def spread(cluster):
    """Replicas are created in both directories, and one is moved."""
    turns = [[1, 2]] * PARTITIONS
    clients.create_topic_at(cluster.at_brokers, "spread", turns)
    now = all_placed(cluster, "spread")
    say(f"two directories are registered: {len(now.directories[1]) == 2}, replicas are in both: {len(set(now.places('spread', 1).values())) == 2}")
    here, there = (os.path.join(cluster.folder, name) for name in ("1-a", "1-b"))
    away = [id for id, place in now.places("spread", 1).items() if place == directory_id(there)]
    id = next(id for id in range(PARTITIONS) if id not in away)
    say(f"a replica is told to move: error {move(cluster, there, 'spread', id)}")
    until("the log says so", lambda: Metadata(cluster).places("spread", 1)[id] == directory_id(there))
    say("the metadata log says that it is in the other directory")
    say(f"acknowledged: {clients.produce(cluster.at_brokers, 'spread', range(400))}")
    return here, there


def fail(cluster, client, path):
    """The directory becomes a file: nothing can be written below it."""
    before = Metadata(cluster)
    failed = directory_id(path)
    lost = {id for id, place in before.places("spread", 1).items() if place == failed}
    shutil.move(path, path + ".broken")
    with open(path, "w"):
        pass

    def moved():
        found = clients.described(client, "spread")
        whole = len(found) == PARTITIONS
        return whole and all(found[id].leader == 2 and list(found[id].isrs) == [2] for id in lost) and found

    found = until("broker 2 leads what was there", moved)
    say("a directory fails: broker 2 leads what was in it, alone in sync")
    rest = [it for id, it in found.items() if id not in lost]
    say(f"the rest is led by broker 1, with both in sync: {bool(rest) and all(it.leader == 1 and len(it.isrs) == 2 for it in rest)}")
    until("the broker has told which directory it lost", lambda: failed not in Metadata(cluster).directories[1])
    say(f"registered directories of broker 1: {len(Metadata(cluster).directories[1])}")
    say(f"acknowledged: {clients.produce(cluster.at_brokers, 'spread', range(400, 800))}")
    clients.create_topic_at(cluster.at_brokers, "after", [[1, 2]])
    now = all_placed(cluster, "after")
    say(f"a new replica is in the other directory: {failed not in now.places('after', 1).values()}")


def replace(cluster, client, path):
    """A new disk in the place of the broken one."""
    broker = cluster.brokers[1]
    status = broker.terminate()
    os.remove(path)
    format_node(os.path.join(cluster.folder, "1.properties"), cluster.id, os.environ, "--ignore-formatted")
    broker.start()

    def in_sync():
        found = clients.described(client, "spread").values()
        return len(found) == PARTITIONS and all(len(it.isrs) == 2 for it in found)

    until("all replicas are in sync", in_sync)
    now = all_placed(cluster, "spread")
    say(f"the broker ends with status {status}; with a new disk all replicas are in sync, {len(now.directories[1])} directories are registered")
    cluster.tools(f"kafka-leader-election --bootstrap-server {cluster.at_brokers} --election-type preferred --all-topic-partitions")
    whole(cluster, client, "spread", [1, 2])
    values = clients.read_all(cluster.at_brokers, "spread")
    say(f"broker 1 leads all again; read: {len(set().union(*values.values()))} of 800")


def cordon(cluster, client, paths):
    """No new replica on a broker whose directories are all cordoned, unless somebody says so."""
    clients.alter(cluster.at_brokers, "BROKER", "1", "cordoned.log.dirs", ",".join(paths))

    def created_elsewhere():
        name = f"elsewhere-{next(names)}"
        clients.create_topic(cluster.at_brokers, name, PARTITIONS, copies=1)
        return {it.replicas[0] for it in clients.described(client, name).values()} == {2}

    names = iter(range(100))
    until("new replicas are on broker 2", created_elsewhere)
    say("the directories of broker 1 are cordoned: new replicas are on broker 2")
    clients.alter(cluster.at_brokers, "BROKER", "1", "cordoned.log.dirs", None)
    until("new replicas are on both", lambda: not created_elsewhere())
    say("they are no longer: new replicas are on both")


with StockCluster("disks", controllers=1, brokers=2) as cluster:
    cluster.add_controllers(**ONE_IS_ENOUGH)
    two = ",".join(os.path.join(cluster.folder, name) for name in ("1-a", "1-b"))
    cluster.add_broker(1, wait=False, log_dirs=two, **NOTICE, **ONE_IS_ENOUGH)
    cluster.add_broker(2, wait=False, **ONE_IS_ENOUGH)
    cluster.await_brokers()
    say("a broker with two log directories and one with one are up")
    client = clients.admin(cluster.at_brokers)
    here, there = spread(cluster)
    fail(cluster, client, there)
    replace(cluster, client, there)
    cordon(cluster, client, [here, there])
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
