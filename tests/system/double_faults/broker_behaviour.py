"""Checks the behaviour of stock brokers on which the comparison of logs and the simulated brokers rely.

broker_behaviour.py RELEASE,...

It runs inside the namespaces of scripts/suites/double-faults. Each release gets one cluster with two brokers. Most checks ask
broker 1 about partitions without a leader, because their last leader, broker 2, is stopped.
"""

import os
import sys
from collections.abc import Iterable
from pathlib import Path

import hosts
import partition_requests as requests
from partition_requests import ACKS_ALL, KAFKA_STORAGE_ERROR, LATEST, NO_LEADER, OFFSET_OUT_OF_RANGE, REQUEST_TIMED_OUT
from replicas import HOUR_MS, SETTINGS, Replicas

from harness import clients
from harness.metadata import Metadata
from harness.namespaces import Net
from harness.progress import until
from harness.stock import NEWEST, StockCluster, older_version

# log.flush.start.offset.checkpoint.interval.ms, by broker. Kafka's default is a minute.
CHECKPOINT_INTERVALS_MS = {1: HOUR_MS, 2: 1000}
NO_EPOCH = f"error {OFFSET_OUT_OF_RANGE}"


class Checks:
    """Prints each observation, and counts those that differ from what is expected."""

    def __init__(self, replicas: Replicas, release: str) -> None:
        self.replicas, self.release, self.failed = replicas, release, 0

    def expect(self, behaviour: str, found: object, expected: object) -> None:
        self.failed += found != expected
        verdict, remark = ("ok", "") if found == expected else ("FAILED", f", expected {expected}")
        print(f"{verdict:6} {self.release}  {behaviour}: {found}{remark}", flush=True)

    def expect_range(self, behaviour: str, broker: int, topic: str, start: int, end: int) -> None:
        self.expect(f"{behaviour} (start, end)", self.replicas.log_range(broker, topic), (start, end))

    def expect_epochs(self, behaviour: str, broker: int, topic: str, answers: dict[int, object]) -> None:
        """`answers` has the expected diverging epoch for each last fetched epoch."""
        self.replicas.log_range(broker, topic)
        partition, found = self.replicas.partition(topic), {}
        for epoch in answers:
            error, diverging = requests.fetch_diverging_epoch(self.replicas.address(broker), partition, epoch)
            found[epoch] = f"error {error}" if error else diverging
        self.expect(behaviour, found, answers)

    def expect_no_leader(self, topics: Iterable[str]) -> None:
        leaders = {it.leader for topic in topics for it in self.replicas.partitions(topic)}
        assert leaders == {NO_LEADER}, f"brokers {leaders} lead"


def lead_in_epoch(replicas: Replicas, topic: str, leader: int, epoch: int) -> None:
    assert replicas.move_leadership(topic, leader) == epoch, f"{topic} is not in epoch {epoch}"


def write_logs(checks: Checks) -> None:
    """Both brokers run, and reach each other."""
    replicas = checks.replicas
    for topic in ("empty-epoch", "passed-epoch", "expired", "purged", "trimmed", "missed", "lagging"):
        replicas.create(topic, [2, 1])
        replicas.write(topic, 10)
    replicas.create("uncommitted", [1, 2])
    replicas.write("uncommitted", 10)
    replicas.create("disks", [2, 1], partitions=4)
    replicas.write("disks", 10)

    for topic in ("epochs", "trimmed-epochs"):
        replicas.create(topic, [1, 2])
        for epoch, leader, count in [(1, 2, 10), (2, 1, 0), (3, 2, 10)]:
            lead_in_epoch(replicas, topic, leader, epoch)
            if count:
                replicas.write(topic, count)
    replicas.delete_records("trimmed-epochs", 15)

    lead_in_epoch(replicas, "empty-epoch", 1, 1)
    checks.expect_epochs("a leader reports its epoch 1, which has no records", 1, "empty-epoch", {1: (1, 10)})
    lead_in_epoch(replicas, "passed-epoch", 1, 1)
    lead_in_epoch(replicas, "passed-epoch", 2, 2)

    replicas.create("retry", [1, 2])
    batch = requests.idempotent_batch(replicas.new_values(10))
    replicas.send(replicas.partition("retry"), batch)
    lead_in_epoch(replicas, "retry", 2, 1)
    checks.expect(
        "the next leader acknowledges a retry at the first offset", replicas.send(replicas.partition("retry"), batch), 0
    )
    checks.expect_range("it does not write the retry", 2, "retry", 0, 10)

    replicas.delete_records("trimmed", 5)
    checks.expect_range(
        "DeleteRecords has moved the log start of a running follower when it returns", 1, "trimmed", 5, 10
    )
    replicas.await_log_start_checkpoint(2, "trimmed", 5)
    replicas.delete_records("purged", 10)
    clients.alter(replicas.servers(), "TOPIC", "expired", "retention.ms", "1")
    for broker in (1, 2):
        until(
            f"broker {broker} deletes the expired segment",
            lambda broker=broker: [int(it.stem) for it in replicas.segments(broker, "expired")] == [10],
        )


def check_lagging_follower(checks: Checks) -> None:
    replicas = checks.replicas
    replicas.cut({1: [2]})
    replicas.write("uncommitted", 5, acks=1)
    batch = requests.idempotent_batch(replicas.new_values(5))
    error, _ = requests.produce(replicas.address(2), replicas.partition("lagging"), batch, ACKS_ALL, timeout_ms=2000)
    checks.expect("a write with acks=all times out while a follower in the ISR lags (error)", error, REQUEST_TIMED_OUT)
    checks.expect_range("the leader keeps that write", 2, "lagging", 0, 15)
    checks.expect("the high watermark waits for the follower", replicas.high_watermark("lagging"), 10)
    follower, leader = (replicas.segments(broker, "lagging")[0].read_bytes() for broker in (1, 2))
    checks.expect(
        "the follower's file is a prefix of the leader's",
        0 < len(follower) < len(leader) and leader.startswith(follower),
        True,
    )
    assert replicas.high_watermark("uncommitted") == 10


def take_leaders_away(replicas: Replicas) -> None:
    """Broker 1 leaves all ISRs without a restart, and fetches nothing from broker 2."""
    replicas.cut({1: [2]}, isolated=[1])
    replicas.await_serving()
    replicas.delete_records("missed", 5)
    replicas.stop(2)
    replicas.cut({1: [2]})
    replicas.await_serving()


def check_logs_without_leader(checks: Checks, has_restarted: bool) -> None:
    when = "after kill -9" if has_restarted else "without a restart"
    checks.expect_no_leader(
        ["epochs", "trimmed-epochs", "uncommitted", "empty-epoch", "expired", "purged", "trimmed", "missed"]
    )
    checks.expect_range(f"{when}, ListOffsets reports records beyond the high watermark", 1, "uncommitted", 0, 15)
    answers = {0: (0, 0), 1: (1, 10), 2: (1, 10), 3: (3, 20), 4: NO_EPOCH}
    checks.expect_epochs(f"{when}, Fetch on epoch 1 from offset 0 and epoch 3 from 10 to 20", 1, "epochs", answers)
    answers = {0: (0, 15), 1: (1, 15), 2: (2, 15), 3: (3, 20), 4: NO_EPOCH}
    checks.expect_epochs(f"{when}, Fetch on the same log after DeleteRecords up to 15", 1, "trimmed-epochs", answers)
    answers = {0: (0, 10), 1: NO_EPOCH if has_restarted else (1, 10), 2: NO_EPOCH}
    checks.expect_epochs(f"{when}, Fetch on a log whose broker led epoch 1 without records", 1, "empty-epoch", answers)
    answers = {0: (0, 10), 1: NO_EPOCH, 2: NO_EPOCH}
    checks.expect_epochs(f"{when}, the same after it has followed the leader of epoch 2", 1, "passed-epoch", answers)
    checks.expect_range(f"{when}, a fully expired log keeps its offsets", 1, "expired", 10, 10)
    answers = {0: NO_EPOCH if has_restarted else (0, 10), 1: NO_EPOCH}
    checks.expect_epochs(f"{when}, Fetch on that log, which had records of epoch 0", 1, "expired", answers)
    # DeleteRecords does not remove the active segment, so its records return with the old log start, but without an epoch.
    checks.expect_range(
        f"{when}, a fully deleted log whose start is not checkpointed", 1, "purged", 0 if has_restarted else 10, 10
    )
    checks.expect_epochs(f"{when}, Fetch on that log", 1, "purged", answers)
    start = 0 if has_restarted else 5
    checks.expect_range(f"{when}, a log start of 5 that is not checkpointed", 1, "trimmed", start, 10)
    checks.expect_range(f"{when}, a follower that was fenced during DeleteRecords", 1, "missed", 0, 10)
    address, partition = checks.replicas.address(1), checks.replicas.partition
    checks.expect(
        f"{when}, ListOffsets reports the epoch of the log start, unless a deletion is forgotten (start, epoch)",
        [requests.list_start(address, partition(topic)) for topic in ("epochs", "trimmed")],
        [(0, 1), (0, -1) if has_restarted else (5, 0)],
    )
    checks.expect(
        f"{when}, Fetch reports the high watermark and the log start",
        [requests.fetch_offsets(address, partition(topic), 0) for topic in ("uncommitted", "trimmed")],
        [(10, 0), (10, start)],
    )


def check_clean_restart(checks: Checks) -> None:
    """Broker 2 returns as a follower that cannot fetch, so its logs are as it has loaded them."""
    replicas = checks.replicas
    for topic in ("empty-epoch", "expired", "purged", "missed"):
        assert requests.elect(replicas.cluster.at_controllers, replicas.partition(topic), requests.UNCLEAN) == 0
    replicas.start(2)
    when = "after a clean restart"
    checks.expect_epochs(
        f"{when}, Fetch on a log whose broker led epoch 2 without records", 2, "empty-epoch", {0: (0, 10), 2: NO_EPOCH}
    )
    for topic in ("expired", "purged"):
        checks.expect_range(f"{when}, a fully {topic} log keeps its offsets", 2, topic, 10, 10)
        checks.expect_epochs(f"{when}, Fetch on that log", 2, topic, {0: NO_EPOCH})
    checks.expect_range(f"{when}, a log keeps its start", 2, "missed", 5, 10)
    replicas.stop(2)
    replicas.await_serving()


def check_directories(checks: Checks) -> None:
    replicas = checks.replicas
    directory = Path(replicas.cluster.disk(1), "b")
    failed = sorted(int(it.name.removeprefix("disks-")) for it in directory.glob("disks-*"))
    assert 0 < len(failed) < len(replicas.partitions("disks")), f"one directory has partitions {failed}"
    before = Metadata(replicas.cluster).places("disks", 1)

    def offline() -> list[int]:
        return [it.index for it in replicas.partitions("disks") if 1 in it.offline_replicas]

    def log_ends() -> list[tuple[int, int]]:
        return [requests.list_offset(replicas.address(1), it, LATEST) for it in replicas.partitions("disks")]

    # The next checkpoint of the high watermarks fails.
    directory.rename(directory.with_name("failed"))
    checks.expect("a failed directory takes only its replicas offline", until("replicas are offline", offline), failed)
    expected = [(KAFKA_STORAGE_ERROR, -1) if index in failed else (0, 10) for index in before]
    checks.expect("ListOffsets fails only for these (error, end)", log_ends(), expected)

    replicas.stop(1)
    replicas.replace_disk(1, directory)
    replicas.start(1)
    until("no replica is offline", lambda: not offline())
    checks.expect_no_leader(["disks"])
    checks.expect(
        "after its replacement they are empty (error, end)",
        log_ends(),
        [(0, 0 if index in failed else 10) for index in before],
    )
    after = Metadata(replicas.cluster).places("disks", 1)
    checks.expect(
        "the broker assigns only these to another directory", [it for it in before if after[it] != before[it]], failed
    )


def check_release(net: Net, release: str) -> int:
    """Returns the number of failed checks."""
    version = None if release == NEWEST else older_version(release)
    with StockCluster(f"behaviour-{release}", 1, 2) as cluster:
        hosts.move_to_hosts(cluster)
        cluster.add_controllers(release, **SETTINGS)
        directories = {"log.dirs": ",".join(os.path.join(cluster.disk(1), it) for it in "ab")}
        for id, interval in CHECKPOINT_INTERVALS_MS.items():
            own = {
                "log.flush.start.offset.checkpoint.interval.ms": interval,
                "metadata.log.dir": cluster.disk(f"metadata-{id}"),
            }
            cluster.add_broker(id, wait=False, version=version, **SETTINGS, **own, **(directories if id == 1 else {}))
        cluster.await_brokers()
        replicas = Replicas(cluster, net)
        checks = Checks(replicas, cluster.brokers[1].find_in_log(r"Kafka version: (\S+)")[1])
        write_logs(checks)
        check_lagging_follower(checks)
        take_leaders_away(replicas)
        check_logs_without_leader(checks, has_restarted=False)
        replicas.crash(1)
        replicas.start(1)
        check_logs_without_leader(checks, has_restarted=True)
        check_clean_restart(checks)
        check_directories(checks)
        replicas.cut({})
    return checks.failed


def main(releases: str) -> int:
    net = Net(seed=0, hosts=hosts.broker_host(2))
    failed = sum(check_release(net, release) for release in releases.split(","))
    print(f"{failed} checks failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
