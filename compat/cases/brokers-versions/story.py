"""The newest patch of each release that can join; one of the brokers knows no bootstrap servers, only static voters.

All are one cluster, which is brought from release to release, one broker at a time.
"""

import os
import re

from harness import clients
from harness.metadata import Metadata
from harness.progress import say, until
from harness.stock import COMPAT, NEWEST, StockCluster

with open(os.path.join(COMPAT, "older-brokers.txt")) as file:
    # Kafka 3.9 has cases of its own.
    OLDER = [version for version in file.read().split() if not version.startswith("3.")]
# Broker id to version; None is the version of everything else.
VERSIONS = dict(enumerate([*OLDER, None], start=1))
# The broker that is told of the controllers by controller.quorum.voters.
STATIC = 2
# Where the cluster begins: before the oldest of its brokers.
FORMATTED = "3.9"
# Records that are written all the time, and whose versions have changed since.
CHANGED = ["BROKER_REGISTRATION_CHANGE_RECORD", "PARTITION_RECORD", "REGISTER_BROKER_RECORD"]


def release(version):
    return ".".join(version.split(".")[:2]) if version else NEWEST


def add_brokers(cluster, **more):
    for id in cluster.broker_addresses:
        alone = {}
        if id == STATIC:
            voters = ",".join(f"{id}@{address}" for id, address in cluster.controller_addresses.items())
            alone = {"controller_quorum_bootstrap_servers": None, "controller_quorum_voters": voters}
        cluster.add_broker(id, wait=False, version=VERSIONS[id], **alone, **more)
    cluster.await_brokers()


def features(cluster, words):
    return cluster.tools(f"kafka-features --bootstrap-server {cluster.at_brokers} {words}")


def finalized(cluster):
    """The levels that a 4.4 tool hears of; it asks any broker, and older ones do not name those they do not know."""
    found = re.findall(r"Feature: (\S+)\s.*FinalizedVersionLevel: (\S+)", features(cluster, "describe"))
    return ", ".join(f"{name} {level}" for name, level in found if level != "0")


def record_versions_by_level(cluster):
    """For each of the changed records: its versions, and the metadata.version at which each was written first."""
    first, level = {type: {} for type in CHANGED}, None
    for line in cluster.dump_log().splitlines():
        if raised := re.search(r'"name":"metadata.version","featureLevel":(\d+)', line):
            level = raised[1]
        if written := re.search(r'"type":"(\w+)","version":(\d+)', line):
            first.get(written[1], {}).setdefault(written[2], level)
    for type, versions in first.items():
        say(f"  {type}: " + ", ".join(f"version {it} from metadata.version {level} on" for it, level in versions.items()))


def spread(cluster, copies):
    """The replicas of a partition for each broker, which leads it."""
    ids = list(cluster.broker_addresses)
    return [[*ids[turn:], *ids[:turn]][:copies] for turn in range(len(ids))]


def await_all(cluster, topic, what, is_so):
    """Waits until this is so of each of its partitions, of which there is one for each broker."""
    client = clients.admin(cluster.at_brokers)

    def all_are():
        found = clients.described(client, topic).values()
        return len(found) == len(cluster.broker_addresses) and all(map(is_so, found))

    until(f"all partitions of {topic} {what}", all_are)


def await_whole(cluster, topic):
    await_all(cluster, topic, "are in sync", lambda it: len(it.isrs) == len(it.replicas))


def every_broker_serves(cluster, topic):
    """A partition led by each, with all others as followers."""
    clients.create_topic_at(cluster.at_brokers, topic, spread(cluster, len(cluster.broker_addresses)))
    await_whole(cluster, topic)
    await_all(cluster, topic, "are led by the first replica", lambda it: it.leader == it.replicas[0])
    acknowledged = clients.produce(cluster.at_brokers, topic, range(400))
    read = clients.read_all(cluster.at_brokers, topic)
    say(f"  acknowledged: {acknowledged}, read: {sum(map(len, read.values()))} from {len(read)} leaders")
    group = clients.read_by_group(cluster.at_brokers, topic, topic, 400, **{"group.protocol": "consumer"})
    say(f"  read by a group of the new protocol: {len(set(group))}")
    producer = clients.transactional(cluster.at_brokers, topic)
    clients.transaction(producer, topic, range(400, 410), commit=True)
    say("  a transaction is committed")


def fail_over(cluster):
    leader = cluster.wait_for_leader()
    before = cluster.epoch_and_high_watermark()[0]
    cluster.controllers[leader].kill()
    until("another controller leads", lambda: (cluster.try_epoch_and_high_watermark() or (0,))[0] > before)
    # The broker forwards it to the new leader, and learns of it from there.
    clients.create_topic(cluster.broker_addresses[STATIC], "after", 1)
    say("the leading controller is killed: a topic is created through the broker with static voters")
    cluster.controllers[leader].start()


def raise_level(cluster, to):
    """As an administrator does it once all brokers are new enough; a topic is created in the records of that level."""
    said = features(cluster, f"upgrade --release-version {to}")
    say(f"the cluster is raised to {to}: " + "; ".join(sorted(said.splitlines()[1:])))
    cluster.settle()
    say(f"  {finalized(cluster)}")
    clients.create_topic(cluster.at_brokers, "created-on-" + to, 1)


def upgrade(cluster):
    """The oldest broker is replaced by a new one, and the level raised to what all know now, until all are new. A
    level that one broker does not know is refused."""
    clients.create_topic_at(cluster.at_brokers, "rolled", spread(cluster, 3))
    verifier = clients.RecordVerifier(cluster.at_brokers, "rolled")
    verifier.wait_for_progress()
    for id, version in VERSIONS.items():
        if version is None:
            break
        next_release = release(VERSIONS[id + 1])
        said = features(cluster, f"upgrade --release-version {next_release}")
        refused = re.search("(?m)^Could not upgrade metadata.version .*", said)
        say(f"not yet to {next_release}: {refused and refused[0]}")
        cluster.replace_broker(id)
        await_whole(cluster, "rolled")
        verifier.wait_for_progress()
        say(f"broker {id} was {version} and is of {NEWEST} now")
        raise_level(cluster, next_release)
    cluster.replace_broker(1)
    await_whole(cluster, "rolled")
    problems = verifier.close()
    say("every acknowledged record was read once, in order: " + (", ".join(problems) or "yes"))
    record_versions_by_level(cluster)


def together():
    with StockCluster("versions", controllers=3, brokers=len(VERSIONS)) as cluster:
        cluster.add_controllers(release=FORMATTED)
        add_brokers(cluster)
        say(f"brokers {', '.join(VERSIONS[id] or 'of ' + NEWEST for id in VERSIONS)} are up")
        say(f"  {finalized(cluster)}")
        clients.create_topic(cluster.at_brokers, "created-on-" + FORMATTED, 1)
        raise_level(cluster, release(OLDER[0]))
        every_broker_serves(cluster, "shared")
        fail_over(cluster)
        upgrade(cluster)
        every_broker_serves(cluster, "shared-again")
        say(f"  registered controllers: {sorted(Metadata(cluster).controllers)}")
        cluster.check_brokers()


together()
say("no process ended by itself, no broker complained of its controller")
