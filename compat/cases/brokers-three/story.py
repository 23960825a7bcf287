"""Kills and stops, while a producer with acks=all and a reading consumer keep accounts of every record."""

import re

from harness import clients
from harness.metadata import Metadata
from harness.observer import Watch
from harness.process import start_together
from harness.progress import note, say, until
from harness.stock import StockCluster

PARTITIONS = 6


def epoch(cluster):
    return cluster.epoch_and_high_watermark()[0]


def another_leads(cluster, before):
    """Waits for a leader of a higher epoch than before."""
    until("a controller leads in a higher epoch", lambda: (cluster.try_epoch_and_high_watermark() or (0,))[0] > before)
    note(f"controller {cluster.leader()} leads in epoch {epoch(cluster)}")


def whole(cluster, client, topic):
    """Waits until every partition has a leader and all its replicas in the ISR."""

    def all_in():
        found = clients.described(client, topic).values()
        return len(found) == PARTITIONS and all(it.leader >= 0 and len(it.isrs) == 3 for it in found)

    until(f"all ISRs of {topic} are whole", all_in)


def controller_falls(cluster, verifier, how, id):
    before, leader = epoch(cluster), cluster.wait_for_leader()
    server = cluster.controllers[id]
    clean = ""
    if how == "kill -9":
        server.kill()
    else:
        clean = f", status as it should be: {server.terminate() in (0, 143)}"
    if id == leader:
        another_leads(cluster, before)
    # A new topic needs the controller; the records of the verifier do not.
    clients.create_topic(cluster.at_brokers, f"after-{how.strip(' -9').lower()}-of-{id}", 1)
    verifier.wait_for_progress()
    server.start()
    say(f"{how} of {id}{clean}: another leads, a topic is created, records flow, it comes back")


def controller_freezes(cluster, verifier, watch):
    """It takes connections and answers nobody, as after a partition; later it learns that it was replaced."""
    before, leader = epoch(cluster), cluster.wait_for_leader()
    server = cluster.controllers[leader]
    watch.paused.add(leader)
    server.pause()
    another_leads(cluster, before)
    clients.create_topic(cluster.at_brokers, f"after-freeze-of-{leader}", 1)
    verifier.wait_for_progress()
    server.resume()
    # An Apache follower refuses to answer, a YAKt one asks the leader.
    until("it follows", lambda: (cluster.describe_quorum(leader) or (-1,))[0] != leader)
    watch.paused.discard(leader)
    say("SIGSTOP of the leading controller: another leads, a topic is created, records flow; after SIGCONT it follows")


def broker_falls(cluster, verifier, client, id, how):
    server = cluster.brokers[id]
    # A controller's fall may have cost a broker its session, and so its leaderships.
    found = prefer(cluster, client)
    assert any(it.leader == id for it in found), f"broker {id} leads nothing"
    clean = ""
    if how == "kill -9":
        server.kill()
    else:
        status = server.terminate()
        let_go = server.find_in_log("controller has asked us to exit controlled shutdown") is not None
        clean = f", status {status}, the controller let it go: {let_go}"
    others = clients.admin(",".join(it for other, it in cluster.broker_addresses.items() if other != id))

    def moved():
        found = clients.described(others, "account").values()
        return len(found) == PARTITIONS and all(it.leader not in (-1, id) and id not in it.isrs for it in found)

    until(f"no partition counts on broker {id}", moved)
    if how == "SIGTERM":
        now = Metadata(cluster)
        clean += f", it handed its leaderships over first: {id in now.left and id not in now.led_until_fenced}"
    verifier.wait_for_progress()
    server.start()
    whole(cluster, client, "account")
    verifier.wait_for_progress()
    say(f"{how} of a broker{clean}: others lead its partitions, records flow, it comes back into every ISR")


def all_controllers_fall(cluster, verifier):
    """What was committed before is the beginning of what is there after."""
    log, before = cluster.read_log(), cluster.epoch_and_high_watermark()
    for server in cluster.controllers.values():
        server.kill()
    verifier.wait_for_progress()
    say("kill -9 of all controllers: records flow without them")
    start_together(cluster.controllers.values())
    another_leads(cluster, before[0])
    after = cluster.epoch_and_high_watermark()
    again = cluster.read_log()
    say(f"all controllers are back: the offset is no lower: {after[1] >= before[1]}, the log goes on where it was: {again[:len(log)] == log}")
    clients.create_topic(cluster.at_brokers, "after-all", 1)
    say("a topic is created")
    verifier.wait_for_progress()


def quorum_tools(cluster):
    """Three voters and three observers, as a tool hears of them through a broker and from a controller."""

    def of_all():
        """A leader lists an observer from its first fetch on."""
        said = cluster.tools(
            f"kafka-metadata-quorum --bootstrap-controller {cluster.at_controllers} describe --replication",
            f"kafka-metadata-quorum --bootstrap-server {cluster.at_brokers} describe --status",
            f"kafka-features --bootstrap-controller {cluster.at_controllers} describe",
        )
        return said if len(re.findall(r"(?m)\sObserver\s*$", said)) == len(cluster.brokers) else None

    text = until("all brokers are listed", of_all)
    for who in ("CurrentVoters", "CurrentObservers"):
        told = re.search(f"(?m)^{who}: .*", text)[0]
        say(f"{who}: " + ", ".join(sorted(re.findall(r'"id": (\d+)', told))))
    roles = [role for _id, role in re.findall(r"(?m)^(\d+)\s.*(Leader|Follower|Observer)", text)]
    say("with positions: " + ", ".join(sorted(roles)))
    say("from a controller: " + ", ".join(re.findall(r"(?m)^Feature: ((?:metadata|kraft)\S+)", text)))


def prefer(cluster, client):
    """Elects the preferred leaders, once they can be."""
    whole(cluster, client, "account")
    lines = [f"kafka-leader-election --bootstrap-server {cluster.at_brokers} --election-type preferred --all-topic-partitions"]
    note(cluster.tools(*lines))

    def back():
        found = clients.described(client, "account").values()
        return len(found) == PARTITIONS and all(it.leader == it.replicas[0] for it in found) and found

    return until("preferred replicas lead", back)


def preferred_leaders(cluster, client):
    prefer(cluster, client)
    say("preferred leaders are elected again")


with StockCluster("three", controllers=3, brokers=3) as cluster:
    cluster.add_controllers()
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False)
    cluster.await_brokers()
    say("three controllers and three brokers are up")
    client = clients.admin(cluster.at_brokers)
    clients.create_topic(cluster.at_brokers, "account", PARTITIONS)
    whole(cluster, client, "account")
    watch = Watch(cluster.controller_addresses)
    watch.start()
    verifier = clients.RecordVerifier(cluster.at_brokers, "account")
    verifier.wait_for_progress()
    say(f"a group reads: {len(clients.read_by_group(cluster.at_brokers, 'account', 'group', 100))}")
    quorum_tools(cluster)
    for how in ("kill -9", "SIGTERM"):
        # The first leader leads until it is restarted itself.
        for id in cluster.controllers:
            controller_falls(cluster, verifier, how, id)
        if how == "kill -9":
            controller_freezes(cluster, verifier, watch)
        for id in cluster.brokers:
            broker_falls(cluster, verifier, client, id, how)
        preferred_leaders(cluster, client)
    all_controllers_fall(cluster, verifier)
    whole(cluster, client, "account")
    problems = verifier.close()
    note(f"{len(verifier.acknowledged)} acknowledged, {len(verifier.read)} read")
    say("every acknowledged record was read once, in order: " + (", ".join(problems) or "yes"))
    watch.stop()
    say("no epoch and no offset went back")
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
