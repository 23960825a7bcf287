"""Partitions are moved under load, moved back, and a move that cannot end is called off."""

import json
import os
import re

from harness import clients
from harness.progress import note, say, until
from harness.stock import StockCluster

# A throttled move lets this much through at first, and hardly anything after.
FIRST_BYTES = 1 << 20


def plan(cluster, name, replicas, topic="moving"):
    """A file that tells kafka-reassign-partitions where a topic is to be."""
    path = os.path.join(cluster.folder, name + ".json")
    partitions = [{"topic": topic, "partition": i, "replicas": it} for i, it in enumerate(replicas)]
    with open(path, "w") as file:
        json.dump({"version": 1, "partitions": partitions}, file)
    return path


def reassign(cluster, words, at=None):
    return cluster.tools(f"kafka-reassign-partitions {at or '--bootstrap-server ' + cluster.at_brokers} {words}")


def told(text):
    """The lines of a tool's answer that are the same each time."""
    lines = text.splitlines()[1:]
    return "\n".join(re.sub(r"\s+$", "", line) for line in lines if line.strip())


def replicas(client, topic="moving"):
    return [it.replicas for _, it in sorted(clients.described(client, topic).items())]


def is_over(cluster, path):
    """What --verify says at the end. The tool first asks a broker where the replicas are, then the controller
    what still moves: what ends between the two is said to be neither under way nor done."""
    text = reassign(cluster, f"--verify --reassignment-json-file {path}")
    between = "in progress" in text or "There is no active reassignment" in text
    return None if between else text


def generate(cluster):
    path = os.path.join(cluster.folder, "topics.json")
    with open(path, "w") as file:
        json.dump({"version": 1, "topics": [{"topic": "moving"}]}, file)
    text = reassign(cluster, f"--generate --topics-to-move-json-file {path} --broker-list 2,3")
    proposed = json.loads(text.strip().splitlines()[-1])
    say("proposed are brokers " + str(sorted({id for it in proposed["partitions"] for id in it["replicas"]})))


def move(cluster, client, verifier):
    path = plan(cluster, "move", [[3, 1], [3, 2]])
    text = reassign(cluster, f"--execute --throttle 1000000 --reassignment-json-file {path}")
    say("executed: " + str("Successfully started partition reassignments for moving-0,moving-1" in text))
    say(told(until("the partitions have moved", lambda: is_over(cluster, path))))
    # --verify has taken the throttles away.
    cluster.settle()
    until("clients see where they are", lambda: replicas(client) == [[3, 1], [3, 2]])
    verifier.wait_for_progress()
    text = reassign(cluster, "--list")
    say(told(text))
    throttles = cluster.tools(
        f"kafka-configs --bootstrap-server {cluster.at_brokers} --describe --entity-type topics --entity-name moving"
    )
    say("the throttle is gone: " + str("throttled" not in throttles))


def call_off(cluster, client, entry_points):
    """A byte a second is too slow for what is to be moved."""
    clients.create_topic_at(cluster.at_brokers, "heavy", [[3, 1]])
    clients.produce(cluster.at_brokers, "heavy", ["x" * 1000] * (8 * FIRST_BYTES // 1000))
    path = plan(cluster, "heavy", [[3, 2]], "heavy")
    for entry_point in entry_points:
        reassign(cluster, f"--execute --throttle 1 --reassignment-json-file {path}")
        say(told(reassign(cluster, "--list", entry_point)))
        say(told(reassign(cluster, f"--cancel --preserve-throttles --reassignment-json-file {path}", entry_point)))
        say(told(reassign(cluster, "--list", entry_point)))
        until("it is as before", lambda: replicas(client, "heavy") == [[3, 1]])
        cluster.settle()


def shrink_and_grow(cluster, client, verifier):
    for name, lists in [("shrink", [[1], [3]]), ("grow", [[1, 2, 3], [3, 1, 2]])]:
        path = plan(cluster, name, lists)
        reassign(cluster, f"--execute --reassignment-json-file {path}")
        text = until(f"it is done: {name}", lambda path=path: is_over(cluster, path))
        say(told(text))
        until("clients see it", lambda lists=lists: replicas(client) == lists)
        cluster.settle()
        verifier.wait_for_progress()


def bad_plans(cluster):
    """What the tool itself finds out, and what it passes on."""

    def first_line(text):
        return told(text).splitlines()[0]

    unknown = os.path.join(cluster.folder, "unknown.json")
    with open(unknown, "w") as file:
        json.dump({"version": 1, "partitions": [{"topic": "nosuch", "partition": 0, "replicas": [1]}]}, file)
    say(first_line(reassign(cluster, f"--execute --reassignment-json-file {unknown}")))
    nowhere = plan(cluster, "nowhere", [[9], [1]])
    say(first_line(reassign(cluster, f"--execute --reassignment-json-file {nowhere}")))
    smaller = plan(cluster, "smaller", [[1, 2], [3, 1]])
    held = f"--execute --disallow-replication-factor-change --reassignment-json-file {smaller}"
    say("fewer replicas, where that is not allowed: " + str("replication factor is changed from 3 to 2" in reassign(cluster, held)))


with StockCluster("reassign", controllers=1, brokers=3) as cluster:
    cluster.add_controllers()
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False, min_insync_replicas=1)
    cluster.await_brokers()
    client = clients.admin(cluster.at_brokers)
    clients.create_topic_at(cluster.at_brokers, "moving", [[1, 2], [2, 3]])
    verifier = clients.RecordVerifier(cluster.at_brokers, "moving")
    verifier.wait_for_progress()
    generate(cluster)
    move(cluster, client, verifier)
    # The tool lets a controller list and cancel; where a client may begin at YAKt, that entry point is a third.
    entry_points = [f"--bootstrap-server {cluster.at_brokers}", f"--bootstrap-controller {cluster.at_controllers}"]
    call_off(cluster, client, [*entry_points, f"--bootstrap-server {cluster.at_start}"])
    shrink_and_grow(cluster, client, verifier)
    bad_plans(cluster)
    problems = verifier.close()
    note(f"{len(verifier.acknowledged)} acknowledged, {len(verifier.read)} read")
    say("every acknowledged record was read once, in order: " + (", ".join(problems) or "yes"))
    cluster.check_brokers()
