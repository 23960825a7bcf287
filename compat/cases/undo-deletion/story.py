"""Runs the commands of docs/lost-topic.md as they stand in the manual, and counts the records."""

import os
import re

from harness import clients
from harness.progress import say
from harness.restore_cluster import PARTITIONS, RestoreCluster
from harness.stock import COMPAT

with open(os.path.join(COMPAT, "..", "docs", "lost-topic.md")) as page:
    PAGE = page.read()
ASK, LIST, CONFIRM = re.findall(r"(?m)^ +\$ sudo -u \w+ (yakt (?:restore|strays) .*)$", PAGE)
[SET_DELAY] = re.findall(r"(?m)^ +\$ (.* --entity-default .*)$", PAGE)
DELAY = dict(re.findall(r"(?m)^    (log\.segment\S+)=(\d+)$", PAGE))
TOPICS = ("orders", "single")


def run(cluster: RestoreCluster, command: str, topic: str, broker: int = 0, code: str = "") -> str:
    words = {
        "/etc/yakt/controller.properties": "3001.properties",
        "/etc/kafka/broker.properties": f"{broker}.properties",
        "orders": topic,
        "CODE": code,
    }
    return cluster.yakt(*(words.get(word, word) for word in command.split()[1:]))


def main() -> None:
    with RestoreCluster("undo", controllers=1, brokers=3) as cluster:
        cluster.add_controllers()
        for id in cluster.broker_addresses:
            cluster.add_broker(id, wait=False, **DELAY)
        cluster.await_brokers()
        cluster.tools(SET_DELAY.replace(".sh", "").replace("b1:9092", cluster.at_brokers))
        cluster.fill("orders")
        cluster.fill("single", [[1]] * PARTITIONS)
        cluster.fill("unwanted")
        clients.alter(cluster.at_brokers, "TOPIC", "orders", "max.message.bytes", "12345")
        cluster.delete(*TOPICS, "unwanted")

        named = set()
        for topic in TOPICS:
            shown = run(cluster, ASK, topic)
            say(re.sub(r"in 5\d minutes", "in 5X minutes", shown).rstrip())
            named.add(int(re.findall(r"Stop broker (\d) now", shown)[0]))
        [broker] = named
        cluster.brokers[broker].terminate()
        for topic in TOPICS:
            code = run(cluster, LIST, topic, broker).split()[-1]
            say(run(cluster, CONFIRM, topic, broker, code).rstrip())
        cluster.start_broker(broker)

        for topic in TOPICS:
            cluster.say_records(topic)
            cluster.say_replicas(topic)
        described = cluster.tools(f"kafka-topics --bootstrap-server {cluster.at_brokers} --describe")
        say(f"  orders has its configuration: {'max.message.bytes=12345' in described}")
        say(f"  unwanted is restored: {'unwanted' in described}")
        cluster.check_brokers()


main()
