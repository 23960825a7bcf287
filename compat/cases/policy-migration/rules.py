"""Apache's controllers keep rules without enforcing them, and YAKt enforces them before and after."""

import os
import re
import shutil
import subprocess

from harness import clients
from harness.migration_cluster import MigrationCluster
from harness.node import YAKT
from harness.progress import say
from harness.stock import older_version

WARNING = "do not enforce them"


class RecordedCommands(MigrationCluster):
    """Keeps the output of YAKt's commands."""

    output = ""

    def yakt(self, *words: str) -> str:
        printed = super().yakt(*words)
        self.output += printed
        return printed

    def outcome(self, options: str) -> str:
        printed = self.tools(f"kafka-topics --bootstrap-server {self.at_brokers} {options}")
        refusal = re.search(r"(Rule \w+: |Topic \S+ is protected).*", printed)
        return refusal[0] if refusal else printed.splitlines()[1]


def migrate(version: str | None) -> None:
    with RecordedCommands(f"policy-{version}", 1, brokers=1) as cluster:
        cluster.version = version
        cluster.begin()
        (controller,) = cluster.controller_addresses
        clients.create_topic(cluster.at_brokers, "orders", 1)
        assert clients.produce(cluster.at_brokers, "orders", range(100)) == 100
        cluster.tools(
            f"kafka-configs --bootstrap-server {cluster.at_brokers} --alter --entity-type brokers --entity-default "
            "--add-config 'yakt.policy.all.replication.factor=3..'"
        )
        cluster.to_yakt()
        cluster.settle()
        say(f"take-over prints the rule: {'topic policy: all.replication.factor=3..' in cluster.output}")
        say(f"YAKt: {cluster.outcome('--create --topic first')}")
        cluster.yakt("policy", cluster.at_controllers, "--protect", "orders")

        cluster.to_apache()
        cluster.settle()
        say(f"export warns: {WARNING in cluster.output}")
        say(f"Apache: {cluster.outcome('--create --topic second')}")

        shutil.rmtree(os.path.join(cluster.folder, f"yakt-{controller}"))
        exported = os.path.join(cluster.folder, "back", str(controller))
        path = os.path.join(cluster.folder, f"yakt-{controller}.properties")
        cluster.controllers[controller].terminate()
        cluster.yakt("take-over", "-c", path, "--from", exported)
        cluster.controllers[controller] = cluster.new_node("again", path)
        cluster.controllers[controller].start()
        cluster.wait_for_leader()
        cluster.settle()
        say(f"YAKt again: {cluster.outcome('--create --topic third')}")
        say(f"YAKt again: {cluster.outcome('--delete --topic orders')}")
        say(f"records: {len(clients.read_all(cluster.at_brokers, 'orders')[0])}")
        words = [YAKT, "hand-back", cluster.at_controllers, "--to", "4001"]
        printed = subprocess.run(words, capture_output=True, text=True, check=False).stderr
        say(f"hand-back warns: {WARNING in printed}")
        cluster.check_brokers()


if __name__ == "__main__":
    for release in (None, older_version("4.0")):
        say(f"Kafka {'4.0' if release else 'of the newest release'}")
        migrate(release)
