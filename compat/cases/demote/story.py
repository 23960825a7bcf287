"""Broker 1 is demoted in a cluster of three stock brokers, whose controller balances leaders every second."""

import subprocess

from harness import clients
from harness.moves_cluster import MovesCluster, spread
from harness.node import YAKT
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import parse_dump

BROKERS = [1, 2, 3]
WAIT = ("--wait", "4m")


class DemotionCluster(MovesCluster):
    def yakt(self, command: str, ids: str, *options: str) -> int:
        """The exit status of a command that names nodes."""
        line = [YAKT, command, ids, self.at_controllers, *options]
        done = subprocess.run(line, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        note(f"yakt {command} {ids} {' '.join(options)}\n{done.stderr}{done.stdout}")
        return done.returncode

    def led_by(self, broker: int) -> int:
        return sum(it["leader"] == broker for it in self.partitions())

    def assignments(self) -> list[tuple[list[int], list[int]]]:
        return [(it["replicas"], it["isr"]) for it in self.partitions("topic=account")]


def demote(cluster: DemotionCluster) -> None:
    before = cluster.assignments()
    say(f"demote: status {cluster.yakt('demote', '1', '--yes', *WAIT)}; it leads {cluster.led_by(1)} partitions")
    say(f"  replicas and ISRs are unchanged: {cluster.assignments() == before}")


def stay_demoted(cluster: DemotionCluster) -> None:
    cluster.brokers[1].terminate()
    say(f"while it is down, can-stop for 1, 2 and 3: {[cluster.yakt('can-stop', str(id)) for id in BROKERS]}")
    leader = cluster.wait_for_leader()
    cluster.controllers[leader].kill()
    cluster.brokers[1].start(wait=False)
    until("another controller leads", lambda: cluster.leader() not in (None, leader))
    say(f"can-stop --wait for broker 2: {cluster.yakt('can-stop', '2', *WAIT)}")
    say(f"  all replicas are in sync then: {all(len(it['isr']) == 3 for it in cluster.partitions())}")
    cluster.controllers[leader].start()
    cluster.await_brokers()
    options = "--election-type preferred --topic account --partition 0"
    printed = cluster.tools(f"kafka-leader-election --bootstrap-server {cluster.servers()} {options}")
    say(f"kafka-leader-election reports the preferred leader as unavailable: {'PreferredLeaderNotAvailable' in printed}")
    clients.create_topic(cluster.servers(), "later", 6, 3)
    cluster.command("rebalance", "--yes")
    cluster.await_state("idle")
    say(f"after its restart, a failover, an election, a new topic and a rebalance it leads {cluster.led_by(1)}")
    say(f"  --if-can-stop for broker 2: {cluster.yakt('demote', '2', '--if-can-stop')}")


def lead_as_the_last_replica(cluster: DemotionCluster) -> None:
    for id in (2, 3):
        cluster.brokers[id].kill()
    until("it leads all partitions", lambda: all(it["leader"] == 1 for it in cluster.partitions()))
    say("the other brokers are killed: it leads all partitions")
    for id in (2, 3):
        cluster.brokers[id].start(wait=False)
    cluster.await_brokers()
    until("it leads nothing", lambda: cluster.led_by(1) == 0)
    say("they return: it leads nothing")


def main() -> None:
    with DemotionCluster("demote", controllers=3, brokers=3) as cluster:
        cluster.add_controllers(release="4.0", leader_imbalance_check_interval_seconds=1)
        cluster.start_brokers({1: "4.0", 2: None, 3: None})
        clients.create_topic_at(cluster.servers(), "account", spread(BROKERS, 6, 3))
        verifier = clients.RecordVerifier(cluster.servers(), "account")
        for step in (demote, stay_demoted, lead_as_the_last_replica):
            verifier.wait_for_progress()
            step(cluster)
        status = cluster.yakt("demote", "1", "--cancel", *WAIT)
        preferred = [it["leader"] for it in cluster.partitions() if it["replicas"][0] == 1]
        say(f"--cancel: status {status}; the leaders of its preferred partitions: {set(preferred)}")
        cluster.check_records(verifier)
        changes = [fields for kind, fields in parse_dump(cluster.dump_log()) if kind == "PARTITION_CHANGE_RECORD"]
        say(f"unclean elections: {sum(it.get('leaderRecoveryState') == 1 for it in changes)}")


main()
