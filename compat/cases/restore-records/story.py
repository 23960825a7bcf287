"""Broker 1 removes deleted replicas at once, the others after an hour. Broker 2 has two disks."""

import glob
import os
import re

from harness import clients
from harness.progress import say, until
from harness.restore_cluster import PARTITIONS, RECORDS, RestoreCluster

DELAY = "log.segment.delete.delay.ms"
HOUR_MS = "3600000"


class StartOrderCluster(RestoreCluster):
    def start(self) -> None:
        self.add_controllers()
        disks = ",".join(os.path.join(self.folder, name) for name in ("2", "2-more"))
        self.add_broker(1, wait=False, **{DELAY: 500})
        self.add_broker(2, wait=False, log_dirs=disks, **{DELAY: HOUR_MS})
        self.add_broker(3, **{DELAY: HOUR_MS})
        for id in (2, 3):
            clients.alter(self.broker_addresses[id], "BROKER", str(id), DELAY, HOUR_MS)

    def say_restore(self, topic: str, *options: str) -> None:
        shown = self.yakt("restore", self.at_controllers, "--topic", topic, "--yes", *options)
        is_refused = "nothing was restored" in shown and f"yakt strays -c server.properties --topic {topic}" in shown
        say(f"  restore {topic}: {'names the next step' if is_refused else shown.splitlines()[-1]}")

    def say_strays(self, id: int, topic: str, *options: str) -> str:
        shown = self.strays(id, "--topic", topic, *options)
        states = set(re.findall(r"(?m)^  \S+  id .* UTC \d+: ([^;,\n]*)", shown))
        states |= set(re.findall(r"no stray replicas|still lacks \d partitions|fewer replicas", shown))
        say(f"  {' '.join(['strays', topic, *options])} on broker {id}: {'; '.join(sorted(states))}")
        return shown


def empty_broker_starts_first(cluster: StartOrderCluster) -> None:
    say("broker 1 has removed its files, broker 3 is killed, and both start before broker 2")
    cluster.fill("three")
    cluster.fill("unclean")
    cluster.fill("spread", [[2], [3]] * (PARTITIONS // 2))
    cluster.fill("emptied", [[2, 3]] * PARTITIONS)
    clients.alter(cluster.at_brokers, "TOPIC", "unclean", "unclean.leader.election.enable", "true")
    cluster.delete("three", "unclean", "spread", "emptied")
    cluster.say_restore("three")
    cluster.say_restore("emptied", "--empty")
    cluster.say_records("emptied")
    until("broker 1 has removed them", lambda: not glob.glob(f"{cluster.disk(1)}/*-delete"))
    cluster.brokers[2].terminate()
    cluster.brokers[1].terminate()
    cluster.brokers[3].kill()
    cluster.say_restore("three")
    for id in (1, 3, 2, 3):
        cluster.say_strays(id, "three")
    cluster.say_strays(2, "unclean")
    cluster.say_strays(2, "spread")
    cluster.say_strays(3, "spread")
    cluster.say_strays(2, "emptied", "--separate")
    cluster.say_restore("three")
    cluster.brokers[1].start(wait=False)
    cluster.start_broker(3)
    client = clients.admin(cluster.broker_addresses[1])
    say(f"  leaders without broker 2: {clients.leaders(client, 'three') | clients.leaders(client, 'unclean')}")
    cluster.start_broker(2)
    cluster.say_records("three", "unclean", "spread", "emptied-stray-2")
    cluster.say_replicas("three")


def shorter_log_starts_first(cluster: StartOrderCluster) -> None:
    say("broker 3 has a shorter log and starts first, and broker 2 is killed")
    for topic in ("short", "forced"):
        cluster.fill(topic)
    cluster.fill("away", [[3]] * PARTITIONS)
    cluster.fill("returned", [[3]] * PARTITIONS)
    cluster.brokers[3].terminate()
    for topic in ("short", "forced"):
        assert clients.produce(cluster.at_brokers, topic, range(RECORDS)) == RECORDS
    cluster.delete("short", "forced", "away", "returned")
    cluster.say_restore("away")
    cluster.say_restore("short")
    cluster.say_strays(3, "short")
    cluster.start_broker(3)
    cluster.say_records("away")
    cluster.say_restore("returned")
    cluster.brokers[2].kill()
    for topic in ("short", "forced"):
        ends = re.findall(r"its end offset is (\d+)", cluster.say_strays(2, topic))
        say(f"    the end offsets add up to {sum(map(int, ends))}")
    cluster.say_strays(2, "short", "--unclean")
    cluster.start_broker(2)
    cluster.say_records("short")
    cluster.say_replicas("short")


def restarted_brokers(cluster: StartOrderCluster) -> None:
    say("the brokers were started without yakt strays, and a client has created the topic again")
    cluster.fill("reused", [[2, 3]] * PARTITIONS)
    cluster.delete("reused")
    clients.create_topic_at(cluster.at_brokers, "reused", [[2, 3]] * PARTITIONS)
    cluster.brokers[3].terminate()
    cluster.brokers[2].terminate()
    cluster.say_strays(2, "reused")
    cluster.delete("reused")
    cluster.say_strays(2, "reused", "--unclean")
    cluster.say_strays(2, "forced", "--unclean")
    cluster.say_strays(3, "returned")
    cluster.brokers[3].start(wait=False)
    cluster.start_broker(2)
    cluster.say_records("reused", "forced", "returned")
    assert clients.produce(cluster.at_brokers, "forced", range(RECORDS)) == RECORDS
    cluster.say_records("forced")


def main() -> None:
    with StartOrderCluster("restored", controllers=1, brokers=3) as cluster:
        cluster.start()
        empty_broker_starts_first(cluster)
        shorter_log_starts_first(cluster)
        restarted_brokers(cluster)
        cluster.check_brokers()


main()
