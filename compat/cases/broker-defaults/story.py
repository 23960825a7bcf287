"""Brokers neither apply nor describe the state of YAKt's own operations, so it does not disturb Kafka's tools."""

import re
import subprocess

from harness import clients
from harness.node import run_yakt
from harness.progress import say
from harness.stock import JAVA, StockCluster, environment_of, older_version

RECORDS = 100
VERSIONS = {"3.9": older_version("3.9"), "the newest release": None}
DEFAULTS = ["--entity-type", "brokers", "--entity-default"]
STORED_KEY = re.compile(r"yakt\.(protected|demoted|rebalance|moves)")


def kafka_configs(version: str | None, *words: str) -> str:
    package = "kafka.admin" if version else "org.apache.kafka.tools"
    command = [*JAVA, f"{package}.ConfigCommand", *words, *DEFAULTS]
    done = subprocess.run(command, env=environment_of(version), capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def run(cluster: StockCluster) -> None:
    clients.create_topic_at(cluster.at_brokers, "orders", [[1, 2]])
    assert clients.produce(cluster.at_brokers, "orders", range(RECORDS)) == RECORDS
    for words in (["policy", "--protect", "orders"], ["demote", "1", "--yes", "--wait"], ["rebalance", "--yes", "--wait"]):
        done = run_yakt(*words, "-c", f"{cluster.folder}/3001.properties", seconds=120)
        assert done.returncode == 0, done.stdout + done.stderr
    dump = run_yakt("dump", cluster.at_controllers).stdout
    say(f"stored: {sorted(set(STORED_KEY.findall(dump)))}")

    value = 600_000
    for id, (name, version) in enumerate(VERSIONS.items(), 1):
        for option, address in (("server", cluster.broker_addresses[id]), ("controller", cluster.at_controllers)):
            value += 1
            entry = f"log.segment.delete.delay.ms={value}"
            kafka_configs(version, f"--bootstrap-{option}", address, "--alter", "--add-config", entry)
            cluster.settle()
            described = cluster.tools(f"kafka-configs --bootstrap-server {cluster.at_brokers} --describe {' '.join(DEFAULTS)}")
            say(f"kafka-configs of {name}, --bootstrap-{option}: changed: {entry in described}")
            assert "yakt." not in described, described

    for id, name in enumerate(VERSIONS, 1):
        say(f"the broker of {name} logs a stored key: {bool(STORED_KEY.search(cluster.brokers[id].output()))}")
    refusal = cluster.tools(f"kafka-topics --bootstrap-server {cluster.at_brokers} --delete --topic orders")
    say(f"orders is still protected: {'Topic orders is protected' in refusal}")
    say(f"records: {len(clients.read_all(cluster.at_brokers, 'orders')[0])}")
    cluster.check_brokers()


if __name__ == "__main__":
    with StockCluster("broker-defaults", 1, len(VERSIONS)) as stock:
        stock.add_controllers(release="3.9")
        for broker, release in enumerate(VERSIONS.values(), 1):
            stock.add_broker(broker, wait=False, version=release)
        stock.await_brokers()
        run(stock)
