"""Requests that violate rules go through a stock broker. The records of the protected topic are counted afterwards."""

import json
import os
import re
import subprocess

from confluent_kafka import Producer

from harness import clients
from harness.node import YAKT
from harness.progress import say, until
from harness.stock import StockCluster

RULES = """
all.name=[a-z.]+
all.partitions=2..4
all.config.retention.ms=..30d
prod.topics=prod[.].*|__consumer_offsets
prod.protect=true
"""
RECORDS = 100


def policy(cluster: StockCluster, *words: str) -> str:
    return subprocess.run([YAKT, "policy", cluster.at_controllers, *words], capture_output=True, text=True, check=True).stdout


def attempt(cluster: StockCluster, command: str) -> None:
    """Prints the command, and the controller's message if it is refused."""
    tool, options = command.split(" ", 1)
    output = cluster.tools(f"{tool} --bootstrap-server {cluster.at_brokers} {options}")
    refusal = re.search(r"(Rule \w+: |Topic \S+ is protected|yakt\.\S+ cannot be altered).*", output)
    say(f"{command}\n  {refusal[0] if refusal else output.splitlines()[1]}")


def run(cluster: StockCluster) -> None:
    servers = cluster.at_brokers
    rules = os.path.join(cluster.folder, "rules.properties")
    with open(rules, "w") as file:
        file.write(RULES)
    policy(cluster, "--file", rules, "--yes")
    for topic in ("prod.orders", "named"):
        clients.create_topic(servers, topic, 2)
    policy(cluster, "--protect", "named")
    assert clients.produce(servers, "prod.orders", range(RECORDS)) == RECORDS
    say(f"a group reads, so __consumer_offsets was created: {len(clients.read_by_group(servers, 'prod.orders', 'g', RECORDS))}")

    orders = "kafka-configs --alter --entity-type topics --entity-name prod.orders"
    brokers = "kafka-configs --alter --entity-type brokers --entity-default"
    for command in (
        "kafka-topics --create --topic Bad --config retention.ms=-1",
        "kafka-topics --create --topic good --partitions 3",
        "kafka-topics --alter --topic good --partitions 5",
        "kafka-topics --delete --topic prod.orders",
        "kafka-topics --delete --topic __consumer_offsets",
        "kafka-topics --delete --topic named",
        f"{orders} --add-config retention.ms=1",
        f"{orders} --add-config cleanup.policy=compact",
        f"{brokers} --add-config log.retention.ms=1",
        f"{brokers} --add-config yakt.policy.prod.mode=warn",
        f"{brokers} --delete-config yakt.protected.named",
        f"{orders} --add-config retention.ms=864000000",
    ):
        attempt(cluster, command)

    # The broker creates a missing topic with one partition, which the rules refuse.
    client = clients.admin(servers)
    counted = violations(cluster)
    producer = Producer({"bootstrap.servers": servers})
    producer.produce("missing", "value")
    until("the automatic creation is refused", lambda: violations(cluster) > counted)
    producer.purge()
    say(f"topics: {sorted(client.list_topics(timeout=60).topics)}")
    say(f"records of prod.orders: {sum(map(len, clients.read_all(servers, 'prod.orders').values()))}")
    say(f"protected: {[it['topic'] for it in json.loads(policy(cluster, '--json'))['protected']]}")
    cluster.check_brokers()


def violations(cluster: StockCluster) -> int:
    (id,) = cluster.http
    return sum(map(int, re.findall(r"(?m)^yakt_policy_violations_total\S+ (\d+)$", cluster.http_text(id, "/metrics"))))


if __name__ == "__main__":
    with StockCluster("policy", 1, 1) as stock:
        stock.add_controllers()
        stock.add_broker(1)
        run(stock)
