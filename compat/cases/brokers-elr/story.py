"""Three brokers go and come back, first in good order, then killed; the metadata log tells who leads and who may."""

from harness import clients
from harness.metadata import Metadata
from harness.progress import note, say, until
from harness.stock import StockCluster

# Who is back is soon let in, and leaders are balanced soon.
QUICK = {
    "broker_heartbeat_interval_ms": 500,
    "leader_imbalance_check_interval_seconds": 1,
}


def stands(cluster, topic, expected):
    def now():
        told = Metadata(cluster).standing(topic)
        seen.append(told)
        return told == expected

    seen = []
    try:
        until(f"{topic}: {expected}", now)
    except SystemExit:
        note(f"{topic} is at: {seen[-1]}")
        raise
    say(f"  {topic}: {expected}")


def standing(leader, isr, elr=(), last=()):
    return f"leader {leader}, ISR {list(isr)}, ELR {list(elr)}, last known {list(last)}"


def produced(cluster, count, **configs):
    """So many more records of the topic safe, acknowledged by all in sync."""
    acknowledged = clients.produce(cluster.at_brokers, "safe", range(count), **configs)
    say(f"  acknowledged: {acknowledged}")


def all_there(cluster, count):
    read = clients.read_all(cluster.at_brokers, "safe")
    say(f"  read: {sum(map(len, read.values()))} of {count}")


def give_up(cluster):
    """An unclean election, for an administrator who accepts lost records instead of waiting."""
    at = cluster.broker_addresses[2]
    told = cluster.tools(f"kafka-leader-election --bootstrap-server {at} --election-type unclean --topic given-up --partition 0")
    note(told)
    done = "Successfully completed leader election (UNCLEAN) for partitions given-up-0" in told
    say(f"  kafka-leader-election --election-type unclean elects a leader: {done}")


def in_good_order(cluster):
    for broker, expected in [(3, standing(1, [1, 2])), (2, standing(1, [1], [2])), (1, standing(-1, [], [1, 2], [1]))]:
        cluster.brokers[broker].terminate()
        say(f"broker {broker} is stopped")
        stands(cluster, "safe", expected)
        if broker == 2:
            error = clients.attempt(cluster.at_brokers, "safe", 10, **{"retries": 0})
            say(f"  min.insync.replicas: {error}")
    cluster.brokers[3].start()
    say("broker 3 is back, which is not eligible")
    stands(cluster, "safe", standing(-1, [], [1, 2], [1]))
    cluster.brokers[2].start()
    say("broker 2 is back: it leads, with 3 at its side")
    stands(cluster, "safe", standing(2, [2, 3]))
    clients.create_topic(cluster.at_brokers, "wide", 1, copies=3)
    say("  a topic may be placed on the broker that is stopped")
    all_there(cluster, 100)
    cluster.brokers[1].start()
    say("broker 1 is back: as the preferred leader it soon leads again")
    stands(cluster, "safe", standing(1, [1, 2, 3]))
    produced(cluster, 100)


def killed(cluster):
    stands(cluster, "cheap", standing(3, [2, 3]))
    clients.create_topic_on(cluster.at_brokers, "given-up", [3, 2], min_insync_replicas=1)
    for broker in (2, 3, 1):
        cluster.brokers[broker].kill()
        say(f"kill -9 of broker {broker}")
        if broker == 2:
            stands(cluster, "cheap", standing(3, [3]))
        if broker == 3:
            stands(cluster, "cheap", standing(-1, [], [3], [3]))
            stands(cluster, "safe", standing(1, [1], [3]))
    stands(cluster, "safe", standing(-1, [], [1, 3], [1]))
    cluster.brokers[2].start()
    say("broker 2 is back: an unclean election where it is configured, and only there")
    stands(cluster, "cheap", standing(2, [2]))
    stands(cluster, "safe", standing(-1, [], [1, 3], [1]))
    stands(cluster, "given-up", standing(-1, [], [3], [3]))
    give_up(cluster)
    stands(cluster, "given-up", standing(2, [2]))
    cluster.brokers[3].start()
    say("broker 3 is back, but after a kill it is not eligible any more")
    stands(cluster, "safe", standing(-1, [], [1], [1]))
    cluster.brokers[1].start()
    say("broker 1 is back: it led last")
    stands(cluster, "safe", standing(1, [1, 2, 3]))
    all_there(cluster, 200)
    stands(cluster, "cheap", standing(3, [2, 3]))


with StockCluster("elr", controllers=1, brokers=3) as cluster:
    cluster.add_controllers(**QUICK)
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False, **QUICK)
    cluster.await_brokers()
    say("three brokers are up")
    clients.create_topic_on(cluster.at_brokers, "safe", [1, 2, 3], min_insync_replicas=2)
    cheap = {"min_insync_replicas": 1, "unclean_leader_election_enable": "true"}
    clients.create_topic_on(cluster.at_brokers, "cheap", [3, 2], **cheap)
    produced(cluster, 100)
    in_good_order(cluster)
    killed(cluster)
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
