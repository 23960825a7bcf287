"""The steps of "Migrate back" in docs/migrate.md, with brokers that are paused for longer than their fetch timeout.

Brokers of 3.9 to 4.1 then fetch only from the addresses in their files (KAFKA-19354).
"""

import time
from pathlib import Path

from harness import clients
from harness.migration_cluster import MigrationCluster
from harness.progress import say
from harness.stock import older_version

VERSIONS = {1: older_version("3.9"), 2: older_version("4.0"), 3: older_version("4.1"), 4: None}
# Twice controller.quorum.fetch.timeout.ms, and well below the session timeout.
PAUSE_SECONDS = 4
RECORDS = 400


class MixedBrokers(MigrationCluster):
    """Apache's controllers are of 3.9. Broker 1 has controller.quorum.voters, the others have bootstrap servers."""

    version = VERSIONS[1]
    is_static = False

    def add_broker(self, id: int, wait: bool = True, version: str | None = None, **more: object) -> None:
        super().add_broker(id, wait, VERSIONS[id], **more, **(self.static() if id == 1 else {}))

    def pause_and_count(self, topic: str) -> None:
        """Each broker then leads a partition of a new topic."""
        for broker in self.brokers.values():
            broker.pause()
        time.sleep(PAUSE_SECONDS)
        for broker in self.brokers.values():
            broker.resume()
        self.settle()
        clients.create_topic_at(self.at_brokers, topic, [[id] for id in self.brokers])
        acknowledged = clients.produce(self.at_brokers, topic, range(RECORDS))
        read = [len(values) for values in clients.read_all(self.at_brokers, topic).values() if values]
        say(f"  after a pause: {acknowledged} records acknowledged, {sum(read)} read from {len(read)} brokers")

    def restart_with_new_addresses(self, id: int) -> None:
        path = Path(self.folder, f"{id}.properties")
        lines = [line for line in path.read_text().splitlines() if not line.startswith("controller.quorum.")]
        path.write_text("\n".join([*lines, f"controller.quorum.bootstrap.servers={self.at_controllers}\n"]))
        self.replace_broker(id, VERSIONS[id])


with MixedBrokers("paused", controllers=1, brokers=len(VERSIONS)) as cluster:
    cluster.begin()
    clients.create_topic(cluster.at_brokers, "orders", 4)
    assert clients.produce(cluster.at_brokers, "orders", range(RECORDS)) == RECORDS
    pids = {id: broker.process.pid for id, broker in cluster.brokers.items()}
    cluster.to_yakt()
    say("with YAKt")
    cluster.pause_and_count("with-yakt")
    cluster.hand_back((4001,))
    cluster.settle()
    say("with Apache's controller again")
    cluster.pause_and_count("redirected")
    cluster.check_kept(pids)

    cluster.former_controller.kill()
    cluster.former_controller.start()
    cluster.replace_broker(1, VERSIONS[1])
    say("YAKt has restarted, and broker 1 with its old file")
    cluster.pause_and_count("restarted")

    for broker_id in VERSIONS:
        cluster.restart_with_new_addresses(broker_id)
    cluster.former_controller.terminate()
    say("all brokers have the new address, and YAKt has stopped")
    cluster.pause_and_count("alone")
    say(f"records from before the migration: {sum(map(len, clients.read_all(cluster.at_brokers, 'orders').values()))}")
    cluster.check_kept({})
    cluster.check_brokers()
