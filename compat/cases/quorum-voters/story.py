"""A quorum of one becomes one of three and again one of two, while a broker and its clients stay."""

import json
import os
import re

from harness import clients
from harness.progress import note, say, until
from harness.stock import StockCluster


def describe(cluster, what):
    return cluster.tools(f"kafka-metadata-quorum --bootstrap-server {cluster.at_brokers} describe {what}")


def voters(cluster):
    """Id and directory id of each voter; none while nobody can tell."""
    found = re.search(r"(?m)^CurrentVoters: +(\[.*\])$", describe(cluster, "--status"))
    return {it["id"]: it["directoryId"] for it in json.loads(found[1])} if found else {}


def await_voters(cluster, ids):
    until(f"the voters are {ids}", lambda: sorted(voters(cluster)) == ids)


def was_caught_up(cluster, id):
    """Whether the leader has seen this observer at the end of the log, by the time that it notes then."""
    return re.search(rf"(?m)^{id}\s.*\s[1-9]\d*\s+Observer\s*$", describe(cluster, "--replication")) is not None


def add(cluster, id, entry_point, ids):
    # Apache lets in only whom its leader knows as an observer (`LeaderState.isReplicaCaughtUp`, 4.3.1).
    until(f"{id} was caught up", lambda: was_caught_up(cluster, id))
    config = os.path.join(cluster.folder, f"{id}.properties")
    say(cluster.tools(f"kafka-metadata-quorum {entry_point} --command-config {config} add-controller").strip())
    await_voters(cluster, ids)
    say(f"voters: {ids}")


def remove(cluster, id, entry_point):
    now = until("all three are voters", lambda: len(it := voters(cluster)) == 3 and it)
    words = f"remove-controller --controller-id {id} --controller-directory-id {now[id]}"
    said = cluster.tools(f"kafka-metadata-quorum {entry_point} {words}").strip()
    say(re.sub(rf"\b{id}\b", "LEADER", said))
    await_voters(cluster, sorted(now.keys() - {id}))


with StockCluster("quorum", controllers=3, brokers=1) as cluster:
    # A change of voters is answered when a majority has it; a loaded machine takes longer than the two seconds of
    # the default.
    cluster.add_controllers(voters=[3001], controller_quorum_request_timeout_ms=30_000)
    cluster.add_broker(1)
    await_voters(cluster, [3001])
    say("one of three controllers is a voter")
    broker = f"--bootstrap-server {cluster.at_brokers}"
    controller = f"--bootstrap-controller {cluster.controller_addresses[3003]}"
    add(cluster, 3002, broker, [3001, 3002])
    add(cluster, 3003, controller, [3001, 3002, 3003])

    cluster.controllers[3001].kill()
    note(f"{cluster.wait_for_leader()} leads")
    clients.create_topic(cluster.at_brokers, "without-the-first", 1)
    say("kill -9 of the first voter: one that joined leads, a topic is created")
    cluster.controllers[3001].start()

    leader = cluster.wait_for_leader()
    remove(cluster, leader, broker)
    until("another leads", lambda: cluster.leader() not in (None, leader))
    until(f"{leader} observes", lambda: was_caught_up(cluster, leader))
    cluster.controllers[leader].terminate()
    clients.create_topic(cluster.at_brokers, "without-the-leader", 1)
    say("the leader is taken out and stopped: another leads, a topic is created")
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
