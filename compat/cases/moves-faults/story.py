"""Decommissions under load while the active controller is killed, all brokers restart, and brokers die for good."""

import collections

from harness import clients
from harness.moves_cluster import MB, MovesCluster, spread
from harness.progress import say, until


def check_limits(cluster: MovesCluster) -> bool:
    copies = collections.Counter(id for it in cluster.partitions("state=reassigning") for id in it["adding"])
    assert max(copies.values(), default=0) <= 2, copies
    return True


def moving(cluster: MovesCluster) -> set[tuple[str, int]]:
    return {(it["topic"], it["partition"]) for it in cluster.await_copies()}


def controllers_die(cluster: MovesCluster) -> None:
    cluster.command("decommission", "5", "--throttle", "100kB", "--yes")
    for _ in range(3):
        running = moving(cluster)
        leader = cluster.controllers[cluster.wait_for_leader()]
        leader.kill()
        until("other moves run", lambda: check_limits(cluster) and moving(cluster) - running)  # noqa: B023
        leader.start()
    say("the active controller was killed three times; the limits were kept")


def brokers_restart(cluster: MovesCluster) -> None:
    cluster.command("moves", "--throttle", "10kB")
    for id in (5, 4, 3, 2, 1):
        cluster.brokers[id].terminate()
        assert not cluster.partitions("state=under_min_isr&topic=account"), id
        cluster.brokers[id].start()
        until("all are in sync", lambda: check_limits(cluster) and not cluster.partitions("state=under_replicated"))
    say(f"all brokers have restarted with the keys in their logs; the state is {cluster.await_state('moving')['state']}")
    cluster.command("moves", "--throttle", "50MB")
    cluster.await_state("empty")
    say(f"  broker 5 is empty: {not cluster.partitions('broker=5')}")
    cluster.check_no_throttle()
    cluster.command("decommission", "5", "--cancel")


def brokers_die(cluster: MovesCluster) -> None:
    cluster.fill("single", [[1]], 10 * MB)
    clients.alter(cluster.servers(), "TOPIC", "single", "min.insync.replicas", "1")
    cluster.command("decommission", "1", "--throttle", "10kB", "--yes")
    until("broker 5 gets a copy", lambda: any(5 in it["to"] for it in cluster.await_copies()))
    cluster.brokers[5].kill()
    until("the reason is shown", lambda: "waits for broker 5" in str(cluster.ask("/v1/moves")["reasons"]))
    until("its copies are given up", lambda: not any(5 in it["adding"] for it in cluster.partitions("broker=5")))
    say("a destination died, and others took its place")
    cluster.brokers[1].kill()
    cluster.command("moves", "--throttle", "50MB")
    until("only one is left", lambda: [it["topic"] for it in cluster.partitions("broker=1")] == ["single"])
    say(f"the decommissioned broker died: {cluster.await_state('blocked')['reasons'][0].split(',')[0]}")
    cluster.brokers[1].start()
    cluster.await_state("empty")
    say(f"  it came back, and is empty; records saved: {len(clients.read_all(cluster.servers(), 'single')[0])}")


def main() -> None:
    with MovesCluster("faults", controllers=3, brokers=5) as cluster:
        cluster.add_controllers(release="4.0", yakt_moves_broker_timeout_ms=40_000, yakt_moves_max_per_broker=2)
        cluster.start_brokers({1: "4.0", 2: "4.1", 3: "4.2", 4: "4.3", 5: None})
        cluster.fill("large", spread([1, 2, 3, 4, 5], 90, 3), MB)
        clients.create_topic_at(cluster.servers(), "account", spread([1, 2, 3, 4, 5], 5, 3))
        verifier = clients.RecordVerifier(cluster.servers(), "account")
        controllers_die(cluster)
        brokers_restart(cluster)
        cluster.check_records(verifier)
        brokers_die(cluster)
        cluster.check_brokers()


main()
