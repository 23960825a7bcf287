"""One slow decommission, and what operators do meanwhile with Kafka's tools and with YAKt's other commands."""

import json
import os
import threading
from collections.abc import Callable

from confluent_kafka import Producer

from harness import clients
from harness.migration_cluster import MigrationCluster
from harness.moves_cluster import MB, MovesCluster, spread
from harness.progress import say, until


class ToolsCluster(MovesCluster, MigrationCluster):
    is_static = False

    def reassign(self, words: str, topic: str, partition: int, replicas: list[int]) -> str:
        path = os.path.join(self.folder, "reassignment.json")
        with open(path, "w") as file:
            json.dump(
                {"version": 1, "partitions": [{"topic": topic, "partition": partition, "replicas": replicas}]}, file
            )
        tool = f"kafka-reassign-partitions --bootstrap-server {self.servers()}"
        return self.tools(f"{tool} {words} --reassignment-json-file {path}")


def low_throttle(cluster: ToolsCluster) -> None:
    cluster.fill("busy", [[2]], MB)
    over = threading.Event()

    def produce() -> None:
        producer = Producer({"bootstrap.servers": cluster.servers(), **clients.QUIET})
        while not over.wait(0.1):
            producer.produce("busy", bytes(10_000), partition=0)
            producer.poll(0)
        producer.flush()

    producing = threading.Thread(target=produce, daemon=True)
    producing.start()
    cluster.command("decommission", "2", "--throttle", "20kB", "--yes")
    reason = cluster.await_state("blocked")["reasons"][0]
    say(f"with a throttle below the rate of the producer: {reason.split(': ')[1].split(',')[0]}")
    cluster.command("moves", "--throttle", "10MB")
    say(f"  with a higher one it ends: {cluster.await_state('empty')['state']}")
    over.set()
    # A producer would create the deleted topic again.
    producing.join()
    cluster.command("decommission", "2", "--cancel")
    clients.delete_topic(cluster.servers(), "busy")


def kafkas_tool(cluster: ToolsCluster) -> None:
    cluster.command("decommission", "3", "--throttle", "1kB", "--yes")
    # Each move begins when its brokers have reported, so that of another topic can be the first.
    move = until("large moves", lambda: [it for it in cluster.await_copies() if it["topic"] == "large"])[0]
    listed = cluster.tools(f"kafka-reassign-partitions --bootstrap-server {cluster.servers()} --list")
    name = f"large-{move['partition']}:"
    say(f"--list shows the move: {name in listed}")
    cluster.reassign("--cancel", "large", move["partition"], move["to"])
    reason = cluster.await_state("paused")["reasons"][0]
    say(f"--cancel: {reason.split(' large-')[0]}")
    cluster.controllers[3001].kill()
    cluster.controllers[3001].start()
    cluster.await_state("paused")
    replicas = cluster.replicas()["large", move["partition"]]
    say(f"  after a restart of the controller it stays cancelled: {sorted(replicas) == sorted(move['from'])}")
    cluster.command("moves", "--resume")
    cluster.await_copies()
    cluster.reassign("--execute --additional --throttle 30000", "other", 0, [2])
    until("the tool's move ends", lambda: cluster.replicas()["other", 0] == [2])
    cluster.reassign("--verify", "other", 0, [2])
    say(f"--execute --additional and --verify beside it: the state is {cluster.await_state('moving')['state']}")
    # Kafka's tool also throttles each topic that happens to move while it runs.
    topics = [("TOPIC", name) for name in ("other", "account", "__consumer_offsets")]
    for kind, name in [*topics, ("BROKER", "1"), ("BROKER", "2"), ("BROKER", "3")]:
        for side in ("leader", "follower"):
            key = f"{side}.replication.throttled.{'replicas' if kind == 'TOPIC' else 'rate'}"
            clients.alter(cluster.servers(), kind, name, key, None)
    configs = f"kafka-configs --bootstrap-server {cluster.servers()} --entity-type brokers --entity-default"
    said = cluster.tools(f"{configs} --alter --add-config yakt.decommission=1")
    say(f"kafka-configs cannot change the intent: {'use yakt decommission' in said}")


def backup_and_deletion(cluster: ToolsCluster) -> None:
    kept = os.path.join(cluster.folder, "kept")
    cluster.await_copies()
    cluster.yakt("backup", cluster.at_controllers, "-o", kept)
    clients.delete_topic(cluster.servers(), "large")
    say(f"the moving topic is deleted: {cluster.await_state('empty')['state']}")
    cluster.command("decommission", "3", "--cancel")
    cluster.await_state("idle")
    restore = ["restore", "--from", str(kept), "--topics", "--configs", "--empty"]
    cluster.command(*restore, "--confirm", cluster.report(*restore)["code"])
    say(f"a backup from the middle of the move is restored: {cluster.await_state('idle')['state']}")
    factors = {len(replicas) for (topic, _), replicas in cluster.replicas().items() if topic == "large"}
    say(f"  its replication factor: {factors}")
    cluster.check_no_throttle()


def migration(cluster: ToolsCluster, migrate_back: Callable[[], None]) -> None:
    cluster.fill("last", [[3, 1]] * 3, 3 * MB)
    cluster.command("decommission", "3", "--throttle", "1kB", "--yes")
    cluster.await_copies()
    migrate_back()
    admin = clients.admin(cluster.servers())
    until(
        "the moves end",
        lambda: [sorted(it.replicas) for it in clients.described(admin, "last").values()] == [[1, 2]] * 3,
    )
    say("Apache's controllers took the quorum back, and completed the running moves")
    cluster.check_no_throttle()
    defaults = f"kafka-configs --bootstrap-server {cluster.servers()} --describe --entity-type brokers --entity-default"
    say(f"  keys of YAKt: {cluster.tools(defaults).count('yakt.')}")


def main() -> None:
    with ToolsCluster("tools", controllers=1, brokers=3) as cluster:
        cluster.add_controllers(min_insync_replicas=1)
        cluster.start_brokers({1: None, 2: None, 3: None}, offsets_topic_replication_factor=2)
        low_throttle(cluster)
        cluster.fill("large", spread([1, 3], 8, 2), 3 * MB)
        cluster.fill("other", [[1]], MB // 10)
        clients.create_topic_at(cluster.servers(), "account", spread([1, 2], 2, 2))
        verifier = clients.RecordVerifier(cluster.servers(), "account")
        kafkas_tool(cluster)
        backup_and_deletion(cluster)
        migration(cluster, cluster.hand_back)
        cluster.check_records(verifier)
    say("export during a move")
    with ToolsCluster("export", controllers=1, brokers=3) as cluster:
        cluster.add_controllers(min_insync_replicas=1)
        cluster.start_brokers({1: None, 2: None, 3: None}, offsets_topic_replication_factor=2)
        clients.create_topic_at(cluster.servers(), "account", spread([1, 2], 2, 2))
        verifier = clients.RecordVerifier(cluster.servers(), "account")
        migration(cluster, cluster.to_apache)
        cluster.check_records(verifier)


main()
