"""Takes one cluster of stock brokers through healthy set-ups and ordinary outages, and follows the status.

outages.py all | NAME,... RELEASE

It runs inside the namespaces of scripts/suites/double-faults. It fails if the first step of the status is
another one than the outage needs, if a healthy cluster has a problem or a note, or if records are lost.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import hosts
from outage_site import BROKERS, RECORDS_PER_PARTITION, TLS_PORT, WAIT_SECONDS, Site, host_of

from harness import clients, network
from harness.namespaces import Net
from harness.node import YAKT, run_yakt
from harness.progress import note, say, until
from harness.remedies import printed_command
from harness.stock import StockCluster

SPREAD = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
# A write that is expected to fail waits so long.
FAILURE_SECONDS = 5
# With records of this size, a follower needs several requests, so a throttle takes effect.
LARGE_RECORD_BYTES = 50_000


def fill(disk: Path, free_bytes: int) -> None:
    with open(disk / "other-file", "w") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(disk).free - free_bytes)


def one_broker(site: Site, topic: str) -> None:
    site.create(topic, [[1]])


def shared_and_local_listeners(site: Site, topic: str) -> None:
    """These are two set-ups, which the brokers have in all cases."""
    site.create(topic, SPREAD)
    site.measure_disks()


def single_replicas(site: Site, topic: str) -> None:
    site.create(topic, [[1], [2], [3]])


def rolling_restart(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    for id in BROKERS:
        site.restart(id)
        site.await_healthy()


def restart_of_all(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    site.restart(*BROKERS)


def drained_broker(site: Site, topic: str) -> None:
    site.create(topic, [[1, 2]])
    site.cluster.brokers[3].terminate()
    site.await_note("`yakt decommission 3`")
    assert site.yakt("decommission", 3, "--yes", "--wait").returncode == 0
    site.await_healthy()
    site.start(3)


def cut_off_broker(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    hosts.set_firewall(2, "drop", hook="output")
    site.await_remedy("check_brokers", [2])
    hosts.set_firewall(2)


def removed_without_draining(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    site.cluster.brokers[3].terminate()
    site.cluster.tools(f"kafka-cluster unregister --bootstrap-server {site.servers()} --id 3")
    site.await_remedy("check_brokers", [3])
    assert site.status()["steps"][-1]["text"] == "replace broker"
    site.replace_disks(3)
    site.start(3)


def minimum_of_three(site: Site, topic: str) -> None:
    site.create(topic, SPREAD, min_insync_replicas=3)
    site.cluster.brokers[1].terminate()
    site.await_remedy("start_brokers", [1])
    assert "under_min_isr_partitions" in site.problems() and not site.write(topic, seconds=FAILURE_SECONDS)
    site.start(1)


def full_broker(site: Site, topic: str) -> None:
    """All disks of a broker fill up, so it exits."""
    site.create(topic, SPREAD)
    for disk in site.disks(2):
        fill(disk, 500_000)
    until("a measurement has the full disks", lambda: site.measure_disks() and "notes" in site.status(), pause=2)
    site.await_note("Broker 2 had a nearly full disk")
    site.write(topic, 10_000)
    site.await_remedy("free_broker_disk_space", [2])
    site.cluster.brokers[2].ensure_stopped()
    for disk in site.disks(2):
        (disk / "other-file").unlink()
    site.start(2)
    # The advice for this broker would otherwise name its full disk for an hour.
    site.measure_disks()


def loopback_for_clients(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    site.advertise(2, "SSL")
    site.restart(2)
    site.await_leader(topic, 2)
    assert not site.write(topic, seconds=FAILURE_SECONDS, over_tls=True)
    site.await_note("Broker 2 advertises a loopback address")
    site.advertise(2)
    site.restart(2)


def loopback_for_all(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    site.advertise(2, "PLAINTEXT", "SSL", "SHARED")
    site.restart(2)
    site.await_leader(topic, 2)
    assert not site.write(topic, seconds=FAILURE_SECONDS)
    site.await_status("the leader is isolated", lambda it: "isolated_leaders" in it["causes"])
    assert not site.can_stop(site.await_remedy("correct_broker_address", [2]))
    # docs/maintain.md says to restart it nevertheless.
    site.advertise(2)
    site.restart(2)


def broker_with_another_address(site: Site, topic: str) -> None:
    """Its file still has the former address of its host, which now belongs to that of the clients."""
    site.create(topic, SPREAD)
    site.advertise(2, host=network.address(0))
    site.restart(2)
    site.await_leader(topic, 2)
    assert not site.write(topic, seconds=FAILURE_SECONDS)
    cause = f"Broker 2 sends its heartbeats from {host_of(2)}, but advertises"
    text = site.await_status("the leader is isolated", lambda it: cause in it["causes"].get("isolated_leaders", ""))
    assert "firewall" not in text
    site.await_remedy("correct_broker_address", [2])
    site.advertise(2)
    site.restart(2)


def unclean_elections_switched_on(site: Site, topic: str) -> None:
    site.create(topic, [[1, 2]], min_insync_replicas=1)
    site.cluster.brokers[2].terminate()
    assert site.write(topic)
    site.cluster.brokers[1].terminate()
    site.start(2)
    site.await_wait(topic, "for broker 1, or for your decision, without a time limit")
    clients.alter(site.servers(), "TOPIC", topic, "unclean.leader.election.enable", "true")
    site.await_wait(topic, r"for broker 1 at most \d h.* more, and then gets an unclean election")
    site.await_remedy("start_brokers", [1])
    site.start(1)


def broker_does_not_boot(site: Site, topic: str) -> None:
    """Broker 1 fails first. Then all other nodes lose power, so that no controller sees their hosts survive."""
    site.create(topic, SPREAD)
    site.cluster.brokers[1].kill()
    site.await_status("broker 1 is fenced", lambda it: "fenced_brokers" in str(it["problems"]))
    for node in [*site.cluster.controllers.values(), site.cluster.brokers[2], site.cluster.brokers[3]]:
        node.kill()
    for node in site.cluster.controllers.values():
        node.start(wait=False)
    site.cluster.wait_for_leader()
    site.start(2, 3)
    site.await_wait(topic, r"for broker 1 at most [3-5] min.* more, and then gets? a leader")
    site.await_remedy("check_brokers", [1])
    site.start(1)
    site.past_problem = "unclean_elections"
    site.await_status("the warning has an end", lambda it: "This warning ends in" in it["causes"].get("unclean_elections", ""))


def new_disks_behind_firewall(site: Site, topic: str) -> int:
    site.create(topic, SPREAD * 7)
    rule = f"tcp dport {TLS_PORT} drop"
    site.cluster.brokers[3].terminate()
    hosts.set_firewall(3, rule)
    site.start(3)
    site.await_note(f"it cannot connect to broker 3 at {host_of(3)}:{TLS_PORT}")
    for id in BROKERS:
        site.cluster.brokers[id].terminate()
        site.replace_disks(id)
        hosts.set_firewall(id, rule)
    site.start(*BROKERS)
    site.await_wait(topic, "for your decision, without a time limit")
    assert "Ask again" not in site.yakt("status", "--verbose").stdout
    assert site.yakt("elect", "--topic", topic).stdout.count("A replica with a new log directory") == 1
    remedy = site.await_remedy("allow_log_queries", [*BROKERS])
    command = printed_command(remedy, FILE=f"{site.cluster.folder}/3001.properties").split()
    command = [*hosts.command_prefix(hosts.CONTROLLER_HOST), YAKT, *command[1:]]
    doctor = subprocess.run(command, check=False, capture_output=True, text=True)
    assert "cannot be asked for" in doctor.stdout, doctor.stdout
    for id in BROKERS:
        hosts.set_firewall(id)
    site.past_problem = "unclean_elections"
    return len(SPREAD) * 7 * RECORDS_PER_PARTITION


def broker_follows_stand_in(site: Site, topic: str) -> None:
    for id in (2, 3):
        site.cluster.brokers[id].terminate()
        site.cluster.tools(f"kafka-cluster unregister --bootstrap-server {site.servers()} --id {id}")
        site.replace_disks(id)
        host, port = site.cluster.controller_addresses[3001].split(":")
        site.post_record("/register_broker", "RegisterBrokerRecord", brokerId=id, brokerHost=host, brokerPort=int(port))
    topic_id = site.post_record("/create_topic", "TopicRecord", name=topic)["topicUUID"]
    site.post_record("/create_partition", "PartitionRecord", topicUUID=topic_id, partitionId=0, replicas=[2, 3], ISR=[2, 3])
    site.partition_counts[topic] = 1
    site.start(2)
    site.await_remedy("replace_stand_ins", [3])
    assert "Wait until" not in site.yakt("status").stdout
    site.start(3)
    # These ids have belonged to Kafka brokers before.
    site.past_problem = "unclean_elections"
    assert site.write(topic)


def controllers_get_new_addresses(site: Site, topic: str) -> None:
    """The brokers are down meanwhile, and get the new addresses only in controller.quorum.voters."""
    site.create(topic, SPREAD)
    for id in BROKERS:
        site.cluster.brokers[id].terminate()
    for id in site.cluster.controllers:
        site.move_controller(id)
    for id in BROKERS:
        site.set_key(id, "controller.quorum.bootstrap.servers", "")
        site.set_key(id, "controller.quorum.voters", site.cluster.static_voters())
    setting = re.search(r"(controller\S+)=(\S+)", site.await_remedy("set_bootstrap_servers", [*BROKERS])["text"])
    for id in BROKERS:
        site.set_key(id, *setting.groups())
    site.start(*BROKERS)


def forgotten_throttle(site: Site, topic: str) -> None:
    site.create(topic, [[1, 2, 3]], follower_replication_throttled_replicas="0:3")
    site.set_throttle(3, "1")
    site.cluster.brokers[3].terminate()
    assert site.write(topic, LARGE_RECORD_BYTES)
    site.start(3)
    command = printed_command(site.await_remedy("raise_throttle", [3]), BROKER=site.servers(), RATE=10**8)
    assert "Completed" in site.cluster.tools(command.replace(".sh", "", 1))
    site.await_healthy()
    site.set_throttle(3, None)


def throttled_single_replica(site: Site, topic: str) -> None:
    site.create(topic, [[1]], follower_replication_throttled_replicas="0:2")
    assert site.write(topic, LARGE_RECORD_BYTES)
    site.set_throttle(2, "1")
    site.cluster.settle()
    site.reassign(topic, [2])
    site.cluster.settle()
    assert not site.write(topic, seconds=FAILURE_SECONDS)
    site.await_remedy("finish_reassignment", [2])
    site.set_throttle(2, None)


def expired_certificate(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    site.issue_certificate(3, seconds=5)
    site.restart(3)
    site.await_leader(topic, 3)
    until("a measurement has the expiry", lambda: "has expired" in site.measure_disks(), WAIT_SECONDS, pause=2)
    assert "expired_broker_certificates" in site.problems()
    assert not site.write(topic, seconds=FAILURE_SECONDS, over_tls=True)
    doctor = run_yakt("doctor", f"{site.cluster.folder}/3001.properties").stdout
    assert "broker 3 cannot be asked for its logs: its certificate or its CA has expired. Replace it" in doctor, doctor
    assert site.can_stop(site.await_remedy("replace_broker_certificate", [3]))
    site.issue_certificate(3)
    site.restart(3)


def lost_single_replica(site: Site, topic: str) -> int:
    site.create(topic, [[1], [2], [3]])
    site.cluster.brokers[3].kill()
    text = site.await_status("a partition is offline", lambda it: "offline_partitions" in it["causes"])
    assert "No other replica exists" in text and "replace broker" in text and "elect" not in text
    site.replace_disks(3)
    site.start(3)
    return RECORDS_PER_PARTITION


def kill_of_all(site: Site, topic: str) -> None:
    site.create(topic, SPREAD)
    # YAKt sees the crash of a broker only after its first heartbeat as an unfenced broker.
    hosts.await_heartbeats([*BROKERS], count=3)
    for id in BROKERS:
        site.cluster.brokers[id].kill()
    text = site.await_status("all brokers are fenced", lambda status: all(it["fenced"] for it in status["brokers"]))
    assert "  1. Start broker" in text and len(text.split()) <= 150
    site.start(*BROKERS)


def full_disk_on_each_broker(site: Site, topic: str) -> None:
    """The steps are those of "If only a restart repairs the broker" in docs/maintain.md."""
    site.create(topic, SPREAD * 2)
    for id in BROKERS:
        fill(site.disks(id)[0], 0)
    site.write(topic, 10_000, seconds=FAILURE_SECONDS)
    remedy = site.await_remedy("check_log_dirs", [*BROKERS])
    note(f"can be stopped: {[site.can_stop(remedy, ID=id) for id in BROKERS]}")
    for id in BROKERS:
        (site.disks(id)[0] / "other-file").unlink()
    for id in BROKERS:
        site.restart(id)
    # A directory that has failed may have lost writes, so the election of its replica is unclean.
    site.past_problem = "unclean_elections"


# A case returns the number of records that its outage destroys, if there are any.
CASES = [
    *(shared_and_local_listeners, single_replicas, rolling_restart, restart_of_all),
    *(cut_off_broker, removed_without_draining, minimum_of_three, full_broker, loopback_for_clients, loopback_for_all),
    *(forgotten_throttle, throttled_single_replica, expired_certificate, lost_single_replica, kill_of_all),
    *(broker_with_another_address, unclean_elections_switched_on, full_disk_on_each_broker, broker_does_not_boot),
    *(new_disks_behind_firewall, broker_follows_stand_in, controllers_get_new_addresses, drained_broker),
]


def run_case(site: Site, case) -> None:
    note(f"{case.__name__}, {time.strftime('%T')}")
    destroyed = case(site, case.__name__.replace("_", "-")) or 0
    site.await_healthy()
    lost, acknowledged = site.count_and_delete()
    say(f"{case.__name__}: {lost} of {acknowledged} acknowledged records are lost")
    assert lost == destroyed


def main(names: str, release: str) -> None:
    cases_by_name = {case.__name__: case for case in CASES}
    cases = CASES if names == "all" else [cases_by_name[name] for name in names.split(",")]
    _net = Net(seed=0, hosts=hosts.broker_host(max(BROKERS)))
    with StockCluster("outages", 3, len(BROKERS)) as cluster:
        site = Site(cluster, release)
        site.add_brokers(1)
        run_case(site, one_broker)
        site.add_brokers(2, 3)
        for case in cases:
            run_case(site, case)


if __name__ == "__main__":
    main(*sys.argv[1:])
