"""The steps behind the rows of table.py. A story is the same for both kinds of controllers, and yields the counts of its rows."""

import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import hosts
import partition_requests as requests
import timeline
from confluent_kafka import Consumer, ElectionType, KafkaError, KafkaException, TopicPartition
from partition_requests import NO_LEADER
from replicas import Replicas
from table import Counts

from harness import clients, network
from harness.namespaces import on_host
from harness.node import run_yakt
from harness.progress import TIMEOUT_SECONDS, note, until
from harness.remedies import find_remedy, printed_command
from harness.stock import NEWEST, ON_YAKT, StockCluster

Results = Iterator[tuple[str, Counts]]

OFFSETS = "__consumer_offsets"
# YAKt compares the running replicas for 30 s at most. The rest is for a busy machine.
ELECTION_SECONDS = 30 + 10
# Several rounds of the task in which YAKt adds replicas to internal topics.
PLAN_SECONDS = 20
# Limits of the wait for a replica that is down. A broker starts within the first, also on a busy machine.
LONG_WAIT_SECONDS, SHORT_WAIT_SECONDS = 60, 5
# A broker is formatted and starts within this session, also on a busy machine.
NEW_DISK_SESSION_SECONDS = 45
WAIT_KEY = "yakt.log.comparison.wait.ms"


def throttled_plan(replicas: Replicas) -> Results:
    create_offsets_topic(replicas, "orders", [1, 2, 3])
    plan = {it.index: [id for id in it.replicas if id != 3] for it in replicas.partitions(OFFSETS)}
    path = os.path.join(replicas.cluster.folder, "plan.json")
    with open(path, "w") as file:
        json.dump(
            {
                "version": 1,
                "partitions": [{"topic": OFFSETS, "partition": i, "replicas": it} for i, it in plan.items()],
            },
            file,
        )
    command = f"kafka-reassign-partitions --bootstrap-server {replicas.servers()} --reassignment-json-file {path}"
    output = replicas.cluster.tools(f"{command} --execute --throttle 1000000")
    assert "Successfully started" in output, output
    replicas.await_serving()

    def changed() -> int:
        return sum(it.replicas != plan[it.index] for it in replicas.partitions(OFFSETS))

    wait_at_most(PLAN_SECONDS, lambda: changed() == len(plan))
    yield "throttled-plan", {"partitions differ from the plan": (changed(), len(plan))}


def recreated_topic(replicas: Replicas) -> Results:
    for topic in ("recreated", "expiring"):
        replicas.create(topic, [1], retention_ms=1000)
    clients.delete_topic(replicas.servers(), "recreated")
    replicas.await_serving()
    replicas.create("recreated", [1])
    replicas.write("recreated", 100)
    await_retention(replicas, "expiring")
    assert lost(replicas, ["recreated"]) == {"records lost": (0, 100)}, "records are lost before the restart"
    replicas.stop(1)
    replicas.start(1)
    await_retention(replicas, "expiring")
    yield "recreated-topic", lost(replicas, ["recreated"])


def empty_epoch(replicas: Replicas) -> Results:
    """Broker 2 leads epoch 1 without 50 records. Broker 3 acknowledges them in epoch 2, which a restart makes it forget."""
    topics = ["idle", "unacknowledged"]
    for topic in topics:
        replicas.create(topic, [1, 2, 3], min_insync_replicas=2)
        replicas.write(topic, 100)
    replicas.cut({2: [1, 3]})
    values = {topic: replicas.new_values(50) for topic in topics}
    batches = {topic: requests.idempotent_batch(it) for topic, it in values.items()}
    for topic in topics:
        replicas.send_until_timeout(topic, batches[topic])
        replicas.await_log_range(3, topic, 0, 150)
    replicas.crash(1)
    for topic in topics:
        replicas.await_leader(topic, 2)
    replicas.send_until_timeout("unacknowledged", requests.idempotent_batch(replicas.new_values(5)))
    replicas.cut({2: [1, 3]}, isolated=[2])
    for topic in topics:
        replicas.await_leader(topic, 3)
    replicas.start(1)
    for topic in topics:
        replicas.await_isr(topic, {1, 3})
        assert replicas.send(replicas.partition(topic), batches[topic]) == 100, "the retry is written again"
        replicas.acknowledged[topic].update(values[topic])
    replicas.crash(1, 3)
    replicas.await_offline(topics)
    replicas.cut({})
    replicas.await_serving()
    replicas.start(1, 3)
    yield "empty-epoch", offline_and_lost(replicas, topics)


def stopped_broker(replicas: Replicas) -> Results:
    topics = {
        "three-min-1": ([1, 2, 3], {}),
        "three-min-2": ([1, 2, 3], {"min.insync.replicas": 2}),
        "three-led-by-3": ([3, 2, 1], {"min.insync.replicas": 2}),
        "three-unclean": ([1, 2, 3], {"unclean.leader.election.enable": "true"}),
        "two-with-3": ([1, 3], {}),
        "two-without-3": ([1, 2], {"min.insync.replicas": 2}),
        "moving-to-3": ([1, 2], {"min.insync.replicas": 2}),
    }
    for topic, (brokers, configs) in topics.items():
        replicas.create(topic, brokers, **configs)
        replicas.write(topic, 100)
    replicas.stop(3)
    requests.reassign(replicas.cluster.at_controllers, replicas.partition("moving-to-3"), [1, 2, 3])
    replicas.await_serving()
    for topic in topics:
        replicas.write(topic, 100)
    # YAKt sees the crash of a broker only after its first heartbeat as an unfenced broker.
    hosts.await_heartbeats([1, 2], count=2)
    replicas.crash(1, 2)
    replicas.await_offline(topics)
    replicas.start(1, 2)
    yield "stopped-broker", offline_and_lost(replicas, list(topics))


def lost_broker(replicas: Replicas) -> Results:
    """Broker 1 is lost with the only replicas in sync, and broker 2 is elected uncleanly. Later both return."""
    create_offsets_topic(replicas, "orders", [1, 2])
    for topic in ("expired", "purged"):
        replicas.create(topic, [1, 2])
        replicas.write(topic, 100)
    topics = [OFFSETS, "orders", "expired", "purged"]
    replicas.crash(2)
    replicas.await_serving()
    replicas.write("expired", 400)
    clients.alter(replicas.servers(), "TOPIC", "expired", "retention.ms", "1")
    replicas.await_log_range(1, "expired", 500, 500)
    clients.alter(replicas.servers(), "TOPIC", "expired", "retention.ms", None)
    replicas.acknowledged["expired"].clear()
    replicas.crash(1)
    replicas.await_offline(topics)
    replicas.start(2)

    if ON_YAKT:
        statuses = [yakt(replicas, "can-stop", "2", *options) for options in ([], ["--strict=false"])]
        assert set(statuses) <= {0, 2}, f"can-stop has no answer: {statuses}"
        yield "needed-replica", {"stops are allowed": (statuses.count(0), len(statuses))}
        yakt(replicas, "elect", "--yes")
    else:
        admin = clients.admin(replicas.servers())
        admin.elect_leaders(ElectionType.UNCLEAN, None).result()
    yield "lost-broker", offline_and_lost(replicas, [OFFSETS, "orders"])

    replicas.write("expired", 200)
    deleted = replicas.acknowledged.pop("purged")
    replicas.delete_records("purged", 100)
    replicas.await_log_start_checkpoint(2, "purged", 100)
    replicas.crash(2)
    replicas.await_offline(topics)
    # Broker 1 starts first, so that its logs take part in every comparison.
    replicas.start(1)
    replicas.start(2)
    yield "expired-log", offline_and_lost(replicas, ["expired"])
    counts = offline(replicas, ["purged"])
    if replicas.partition("purged").leader != NO_LEADER:
        counts["deleted records return"] = len(deleted & replicas.read("purged")), len(deleted)
    yield "purged-log", counts


def wrong_address(replicas: Replicas) -> Results:
    replicas.create("redirected", [1, 2])
    replicas.write("redirected", 100)
    replicas.crash(2)
    replicas.await_isr("redirected", {1})
    replicas.crash(1)
    replicas.await_offline(["redirected"])
    with StockCluster("other-cluster", 1, 1) as other:
        other.broker_addresses[1] = other.broker_addresses[1].replace("127.0.0.1", network.address(0))
        other.add_controllers()
        other.add_broker(1)
        with hosts.redirect_controllers(replicas.address(1), other.broker_addresses[1]) as count_connections:
            # Broker 2 starts first, so that there is a log to compare with that of the last leader.
            replicas.start(2)
            replicas.start(1)
            counts = offline_and_lost(replicas, ["redirected"])
            assert not ON_YAKT or count_connections() > 0, "the controller has not connected to the other cluster"
    yield "wrong-address", counts


def trimmed_log(replicas: Replicas) -> Results:
    replicas.create("trimmed", [1, 2], min_insync_replicas=2, segment_ms=1)
    for count in (200, 10):
        replicas.write("trimmed", count)
    hosts.await_heartbeats([1, 2], count=2)
    replicas.cut({2: [1]})
    replicas.send_until_timeout("trimmed", requests.idempotent_batch(replicas.new_values(1)))
    replicas.crash(1)
    replicas.await_leader("trimmed", 2)
    replicas.crash(2)
    replicas.await_offline(["trimmed"])
    replicas.cut({})
    first, _second, *_ = replicas.segments(1, "trimmed")
    for file in first.parent.glob(f"{first.stem}.*"):
        file.unlink()
    replicas.start(1)
    replicas.start(2)
    yield "trimmed-log", offline_and_lost(replicas, ["trimmed"])


def unclean_switched_on(replicas: Replicas) -> Results:
    """Broker 2 misses the newest records and the retention of the oldest ones. The last leader, broker 3, is lost."""
    topic = "aged"
    replicas.create(topic, [1, 2, 3], min_insync_replicas=1)
    replicas.write(topic, 100)
    replicas.stop(2)
    replicas.await_serving()
    clients.alter(replicas.servers(), "TOPIC", topic, "retention.ms", "1")
    replicas.await_log_range(1, topic, 100, 100)
    clients.alter(replicas.servers(), "TOPIC", topic, "retention.ms", None)
    replicas.await_serving()
    replicas.acknowledged[topic].clear()
    replicas.write(topic, 100)
    replicas.stop(1)
    replicas.crash(3)
    replicas.await_offline([topic])
    replicas.start(2)
    replicas.start(1)
    clients.alter(replicas.servers(), "TOPIC", topic, "unclean.leader.election.enable", "true")
    yield "unclean-switched-on", offline_and_lost(replicas, [topic])


def moved_replica(replicas: Replicas) -> Results:
    cluster, topics = replicas.cluster, {"moved": "false", "moved-unclean": "true"}
    for topic, is_unclean in topics.items():
        replicas.create(topic, [1, 2], min_insync_replicas=2, unclean_leader_election_enable=is_unclean)
        replicas.write(topic, 100)
    replicas.stop(1)
    replicas.crash(2)
    replicas.await_offline(topics)
    disk = Path(cluster.disk(1))
    old_disk = disk.rename(disk.with_name(f"{disk.name}-old"))
    replicas.replace_disk(1, disk)
    for path in [*old_disk.glob("moved*"), old_disk / ".kafka_cleanshutdown"]:
        path.rename(disk / path.name)
    replicas.start(1)
    for topic in [] if ON_YAKT else topics:
        elect_preferred(replicas, topic)
    replicas.replace_disk(2, cluster.disk(2))
    replicas.start(2)
    if ON_YAKT and offline(replicas, list(topics), SHORT_WAIT_SECONDS)["partitions offline"][0]:
        status = run_yakt("status", cluster.at_controllers, "--json").stdout
        remedy = find_remedy(status, "elect_named_broker")
        assert remedy, status
        assert yakt(replicas, "elect", "--yes") == 2, "a leader is elected without its name"
        for topic in topics:
            assert yakt(replicas, *printed_command(remedy, TOPIC=topic, N=0, ID=1).split()[1:], "--yes") == 0
    yield "moved-replica", offline_and_lost(replicas, list(topics))


def power_loss(replicas: Replicas) -> Results:
    """Each pair of brokers has a topic. The broker that the next controller fences last is the last leader of two of them."""
    cluster = replicas.cluster
    topics = {frozenset(pair): "on-{}-{}".format(*pair) for pair in ((1, 2), (1, 3), (2, 3))}
    for pair, topic in topics.items():
        replicas.create(topic, sorted(pair))
        replicas.create(f"rolled-{topic}", sorted(pair), segment_ms=1)
        for _ in range(10):
            replicas.write(topic, 10)
            replicas.write(f"rolled-{topic}", 10)
    for controller in cluster.controllers.values():
        controller.kill()
    replicas.crash(*cluster.brokers)
    for controller in cluster.controllers.values():
        controller.start()
    replicas.await_offline(topics.values())
    last = [it.broker for it in timeline.read_events(cluster.dump_log(), list(topics.values())) if it.kind == "fence"][
        -1
    ]
    returning, absent = (id for id in cluster.brokers if id != last)
    saved, waiting = (topics[frozenset([last, id])] for id in (returning, absent))
    (segment,) = replicas.segments(last, saved)
    os.truncate(segment, segment.stat().st_size // 2)
    # Its own retention has deleted the first segment, and the last one was not flushed.
    first, *_, unflushed = replicas.segments(last, f"rolled-{saved}")
    for file in [*first.parent.glob(f"{first.stem}.*"), *first.parent.glob(f"{unflushed.stem}.*")]:
        file.unlink()

    replicas.start(last)
    deadline = time.monotonic() + LONG_WAIT_SECONDS + ELECTION_SECONDS
    replicas.start(returning)
    yield "replica-in-time", offline_and_lost(replicas, [saved])
    yield "earlier-start", offline_and_lost(replicas, [f"rolled-{saved}"])

    counts = offline_and_lost(replicas, [waiting], deadline - time.monotonic())
    if ON_YAKT and replicas.partition(waiting).leader != NO_LEADER:
        events = timeline.read_events(cluster.dump_log(), [waiting])
        registered, elected = (
            max(it.time for it in events if (it.kind, it.broker) == (kind, last)) for kind in ("register", "leader")
        )
        note(f"  broker {last} leads {elected - registered:.1f} s after its registration")
        counts["partitions are led before the limit"] = int(elected - registered < LONG_WAIT_SECONDS), 1
    yield "replica-too-late", counts


def new_disk(row: str, replicas: Replicas, within_session: bool) -> Results:
    """The topic has the name of the row."""
    replicas.create(row, [1, 2])
    replicas.write(row, 100)
    replicas.stop(2)
    replace_last_leader(replicas, within_session)
    if not ON_YAKT:
        elect_preferred(replicas, row)
    wait_at_most(SHORT_WAIT_SECONDS + ELECTION_SECONDS, lambda: replicas.partition(row).leader != NO_LEADER)
    replicas.start(2)
    yield row, offline_and_lost(replicas, [row])


def reports_without_elr(replicas: Replicas) -> Results:
    """An operator elects the empty replica of one topic. For the other, a comparison elects the stale replica."""
    cluster, topics = replicas.cluster, ["requested", "compared"]
    for topic in topics:
        replicas.create(topic, [1, 2])
        replicas.write(topic, 100)
    replicas.stop(2)
    replicas.await_serving()
    for topic in topics:
        replicas.write(topic, 100)
    replace_last_leader(replicas, within_session=False)
    assert yakt(replicas, "elect", "--topic", "requested", "--broker", "1", "--yes") == 0
    replicas.start(2)
    for topic in topics:
        replicas.await_isr(topic, {1, 2})
    assert lost(replicas, topics) == {"records lost": (300, 400)}, "the elections are not the expected ones"

    controller = cluster.wait_for_leader()
    problems = json.loads(run_yakt("status", cluster.at_controllers, "--json").stdout)["problems"]
    in_status = {it for problem in problems if problem["name"] == "unclean_elections" for it in problem["objects"]}
    with on_host(hosts.CONTROLLER_HOST):
        entries = cluster.http_json(controller, "/v1/audit?routine=true&limit=1000")["entries"]
        metrics = cluster.http_text(controller, "/metrics")
    in_history = {it["topic"] for entry in entries for it in entry["changes"] if "unclean election" in it["text"]}
    counted = float(re.findall(r"(?m)^\w+_uncleanleaderelections_total\S* (\S+)", metrics)[0])
    counts = {
        "elections are not in the status": sum(f"{topic}-0" not in in_status for topic in topics),
        "elections are not in the history": sum(topic not in in_history for topic in topics),
        "elections are miscounted": abs(len(topics) - int(counted)),
    }
    yield "reports-without-elr", {what: (count, len(topics)) for what, count in counts.items()}


def elect_preferred(replicas: Replicas, topic: str) -> None:
    """Apache's controller elects a replica in a new directory with its next preferred election, by default after 5 minutes."""
    partition, results = replicas.partition(topic), (0, requests.ELECTION_NOT_NEEDED)
    until(
        "the preferred replica is elected",
        lambda: requests.elect(replicas.cluster.at_controllers, partition, requests.PREFERRED) in results,
        pause=1,
    )


def create_offsets_topic(replicas: Replicas, topic: str, brokers: list[int]) -> None:
    """A group commits an offset of this new topic, so that the brokers create __consumer_offsets."""
    replicas.create(topic, brokers)
    replicas.write(topic, 100)
    consumer = Consumer({"bootstrap.servers": replicas.servers(), "group.id": "readers", **clients.QUIET})

    def has_coordinator() -> bool:
        try:
            consumer.committed([TopicPartition(topic, 0)], TIMEOUT_SECONDS)
        except KafkaException as failure:
            if failure.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise
            return False
        return True

    until("the group has a coordinator", has_coordinator, pause=0.5)
    consumer.commit(offsets=[TopicPartition(topic, 0, 100)], asynchronous=False)
    consumer.close()
    replicas.await_isr(OFFSETS, set(brokers))


def await_retention(replicas: Replicas, topic: str) -> None:
    """Waits until the broker of a topic with a short retention has checked all its logs since that time has passed.

    The check that deletes a first record may be under way. It is over when a second record is deleted."""
    for _ in range(2):
        replicas.write(topic, 1)
        leader = replicas.partition(topic).leader
        _, end = replicas.log_range(leader, topic)
        replicas.await_log_range(leader, topic, end, end)


def replace_last_leader(replicas: Replicas, within_session: bool) -> None:
    """Broker 1 crashes as the only running broker, and returns with a new disk.

    Within its old session its registration is refused, but it already assigns its replicas to the new directory."""
    hosts.await_heartbeats([1], count=2)
    replicas.crash(1)
    replicas.replace_disk(1, replicas.cluster.disk(1))
    if not within_session:
        time.sleep(NEW_DISK_SESSION_SECONDS)
    replicas.start(1)
    was_refused = replicas.cluster.brokers[1].find_in_log("DUPLICATE_BROKER_REGISTRATION") is not None
    assert was_refused == within_session, "broker 1 has not returned at the intended time"


def yakt(replicas: Replicas, *words: str) -> int:
    """Returns the exit status."""
    done = run_yakt(*words, replicas.cluster.at_controllers)
    note(f"yakt {' '.join(words)}: {done.stdout}{done.stderr}")
    return done.returncode


def wait_at_most(seconds: float, condition: Callable[[], bool]) -> None:
    """Waits for a condition that need not come true."""
    deadline = time.monotonic() + seconds
    while not condition() and time.monotonic() < deadline:
        time.sleep(0.2)


def offline(replicas: Replicas, topics: Sequence[str], seconds: float = ELECTION_SECONDS) -> Counts:
    """Counts the partitions that get no leader in this time."""

    def leaders() -> list[int]:
        return [it.leader for topic in topics for it in replicas.partitions(topic)]

    wait_at_most(seconds, lambda: NO_LEADER not in leaders())
    found = leaders()
    return {"partitions offline": (found.count(NO_LEADER), len(found))}


def lost(replicas: Replicas, topics: Sequence[str]) -> Counts:
    missing = sum(len(replicas.acknowledged[topic] - replicas.read(topic)) for topic in topics)
    return {"records lost": (missing, sum(len(replicas.acknowledged[topic]) for topic in topics))}


def offline_and_lost(replicas: Replicas, topics: Sequence[str], seconds: float = ELECTION_SECONDS) -> Counts:
    """Records are counted in the topics that have a leader."""
    counts = offline(replicas, topics, seconds)
    readable = [
        topic for topic in topics if replicas.acknowledged[topic] and replicas.partition(topic).leader != NO_LEADER
    ]
    return counts | lost(replicas, readable) if readable else counts


@dataclass(frozen=True)
class ClusterKind:
    brokers: int
    settings: dict[str, object] = field(default_factory=dict)
    # It sets metadata.version. Release 3.9 has no ELR.
    release: str = NEWEST


@dataclass(frozen=True)
class Story:
    run: Callable[[Replicas], Results]
    rows: list[str]
    cluster: ClusterKind


TWO_BROKERS, THREE_BROKERS = ClusterKind(2, {"offsets.topic.num.partitions": 50}), ClusterKind(3)
LONG_SESSION = {"broker.session.timeout.ms": NEW_DISK_SESSION_SECONDS * 1000}
SHORT_WAIT = ClusterKind(2, LONG_SESSION | {WAIT_KEY: SHORT_WAIT_SECONDS * 1000})
# Consecutive stories with the same kind of cluster share one. Only the last of them may leave a broker stopped.
STORIES = [
    Story(throttled_plan, ["throttled-plan"], THREE_BROKERS),
    Story(recreated_topic, ["recreated-topic"], THREE_BROKERS),
    Story(empty_epoch, ["empty-epoch"], THREE_BROKERS),
    Story(stopped_broker, ["stopped-broker"], THREE_BROKERS),
    Story(lost_broker, ["needed-replica", "lost-broker", "expired-log", "purged-log"], TWO_BROKERS),
    Story(wrong_address, ["wrong-address"], TWO_BROKERS),
    Story(trimmed_log, ["trimmed-log"], TWO_BROKERS),
    Story(unclean_switched_on, ["unclean-switched-on"], ClusterKind(3, {"unclean.leader.election.interval.ms": 2000})),
    Story(moved_replica, ["moved-replica"], ClusterKind(2, {"yakt.moves.sizes": "false"})),
    Story(
        power_loss,
        ["replica-in-time", "earlier-start", "replica-too-late"],
        ClusterKind(3, {WAIT_KEY: LONG_WAIT_SECONDS * 1000}),
    ),
    Story(partial(new_disk, "new-disk", within_session=False), ["new-disk"], SHORT_WAIT),
    Story(partial(new_disk, "new-disk-at-once", within_session=True), ["new-disk-at-once"], SHORT_WAIT),
    Story(reports_without_elr, ["reports-without-elr"], ClusterKind(2, LONG_SESSION, release="3.9")),
]
