"""Brokers of four releases at metadata.version 4.0: one is decommissioned under load, an empty one is filled, and
replication factors go up and down."""

import time

from harness import clients
from harness.moves_cluster import MB, MovesCluster, spread
from harness.progress import say, until

# Without a throttle, all copies end within this time.
THROTTLED_SECONDS = 5


def leader_epochs(cluster: MovesCluster) -> list[int]:
    return [it["leader_epoch"] for it in cluster.ask("/v1/topics/single")["partitions"]]


def decommission(cluster: MovesCluster) -> None:
    before, leaders = cluster.replicas(), leader_epochs(cluster)
    cluster.command("decommission", "2")
    plan = cluster.ask("/v1/brokers/2/decommission?dry_run=true", "POST")
    had = next(it for it in plan["brokers"] if it["id"] == 2)
    say(f"the plan moves all its replicas: {plan['partitions_left'] == had['replicas']}; notes: {plan['notes']}")
    say(f"  it copies what the broker has: {abs(plan['bytes_left'] - had['bytes']) < had['bytes'] / 20}")
    say(f"  nothing has changed: {cluster.replicas() == before and cluster.ask('/v1/moves')['state'] == 'idle'}")
    say(f"  kafka-configs shows these throttles: {cluster.throttles()}")

    begun = time.monotonic()
    plan = cluster.report("decommission", "2", "--throttle", "1kB", "--yes")
    cluster.await_copies()
    say(f"while it runs, kafka-configs shows: {cluster.throttles()}")
    cluster.command("moves")
    clients.create_topic(cluster.servers(), "meanwhile", 6, 2)
    cluster.tools(f"kafka-topics --bootstrap-server {cluster.servers()} --alter --topic meanwhile --partitions 9")
    created = [it["replicas"] for it in cluster.partitions("topic=meanwhile")]
    say(f"  of {len(created)} new partitions, on broker 2: {sum(2 in it for it in created)}")
    time.sleep(max(0, begun + THROTTLED_SECONDS - time.monotonic()))
    say(f"  the brokers obey the throttle: {cluster.ask('/v1/moves')['partitions_moving'] > 0}")
    cluster.command("moves", "--throttle", "50MB")
    done = cluster.await_state("empty")
    say(cluster.command("moves").splitlines()[-1])
    expected = before | {(it["topic"], it["partition"]): it["to"] for it in plan["moves"]}
    after = {key: it for key, it in cluster.replicas().items() if key[0] != "meanwhile"}
    say(f"  the replicas are those of the plan: {after == expected}; partitions left: {done['partitions_left']}")
    changes = [new - old for old, new in zip(leaders, leader_epochs(cluster))]
    say(f"  changes of leader of the partitions with one replica: {changes}")
    reasons = {it.get("because") for it in cluster.ask("/v1/audit?limit=1000&routine=true")["entries"]}
    say(f"  the audit trail names the task: {'decommission, rebalance or replication factor' in reasons}")
    cluster.check_no_throttle()
    cluster.brokers[2].terminate()
    until("it is unregistered", lambda: 2 not in cluster.broker_ids())
    say(f"stopped, it is unregistered; the state is {cluster.await_state('idle')['state']}")
    cluster.brokers[2].start()
    cluster.await_state("empty")
    until("it is unfenced", lambda: not any(it["fenced"] for it in cluster.ask("/v1/brokers")["brokers"]))
    clients.create_topic(cluster.servers(), "later", 6, 2)
    say(f"started again, it is still decommissioned, and has {len(cluster.partitions('broker=2'))} replicas of a new topic")
    cluster.brokers[2].terminate()
    cluster.await_state("idle")


def rebalance(cluster: MovesCluster) -> None:
    cluster.start_brokers({4: "4.3"}, min_insync_replicas=1)
    cluster.command("rebalance")
    say(f"a new broker has {len(cluster.partitions('broker=4'))} replicas")
    cluster.command("rebalance", "--yes")
    cluster.await_state("idle")
    plan = cluster.report("rebalance")
    for measure, slack in (("replicas", 1), ("leaders", 1), ("bytes", MB)):
        loads = [it[measure] for it in plan["brokers"]]
        mean = sum(loads) / len(loads)
        say(f"  after the rebalance, {measure} are even: {all(abs(it - mean) <= mean / 10 + slack for it in loads)}")
    cluster.check_no_throttle()


def replication_factor(cluster: MovesCluster) -> None:
    def factors() -> list[int]:
        return sorted({len(replicas) for (topic, _), replicas in cluster.replicas().items() if topic in ("single", "account")})

    first = cluster.replicas()["single", 0][0]
    cluster.command("replication-factor", "3", "--topic", "single,account", "--throttle", "1kB", "--yes")
    cluster.await_copies()
    say(f"replication factors go up to 3: {cluster.command('status').splitlines()[-2].split(':')[0]}")
    leader = cluster.controllers[cluster.wait_for_leader()]
    leader.kill()
    leader.start()
    last = cluster.report("moves", "--throttle", "50MB", "--wait")["last"]
    say(f"  under another controller, the {last['operation']} ends: {factors()}")
    lines = cluster.command("replication-factor", "2", "--topic", "single,account", "--yes", "--wait").splitlines()
    moved = next(it for it in lines if " moved in " in it)
    say(f"and down to 2: {factors()}; {moved.split(' in ')[0].strip()}")
    cluster.check_no_throttle()
    cluster.brokers[first].terminate()
    records = sum(map(len, clients.read_all(cluster.servers(), "single").values()))
    say(f"  without a broker that had the only replica, the topic has {records} records")


def main() -> None:
    with MovesCluster("moves", controllers=3, brokers=4) as cluster:
        cluster.add_controllers(release="4.0", min_insync_replicas=1)
        cluster.start_brokers({1: "4.0", 2: "4.2", 3: None}, min_insync_replicas=1, offsets_topic_replication_factor=2)
        cluster.fill("large", spread([1, 2, 3], 12, 2), MB // 2)
        cluster.fill("single", spread([1, 2, 3], 3, 1), MB // 2)
        clients.create_topic_at(cluster.servers(), "account", spread([1, 2, 3], 3, 2))
        verifier = clients.RecordVerifier(cluster.servers(), "account")
        until("its consumer has created the offsets topic", lambda: ("__consumer_offsets", 0) in cluster.replicas())
        decommission(cluster)
        rebalance(cluster)
        replication_factor(cluster)
        cluster.check_records(verifier)


main()
