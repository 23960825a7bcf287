"""Injects the fault of each row of the table, and measures what the controllers do. Runs in namespaces of its own."""

import re
import resource
import socket
import statistics
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from gray_cluster import BROKERS, CLIENT_HOST, NODES, OUTAGE_SECONDS, PORT, REQUEST_SECONDS, GrayCluster, others

from harness import frames, network, observer, shim, snapshot_herd, topic_requests
from harness.namespaces import on_host
from harness.progress import note, until

# A node that has started catches up and may vote within this time.
SETTLE_SECONDS = 4
# Java keeps the address of a name for 30 s.
NAME_CACHE_SECONDS = 35
# More than twice broker.session.timeout.ms.
BROKERS_AWAY_SECONDS = 20
HERD_BROKERS = 1_000
# Three such topics make a snapshot of about 3 MB.
HERD_TOPICS, HERD_PARTITIONS = 3, 9_000
HERD_SETTINGS = {"metadata.log.max.record.bytes.between.snapshots": 2_500_000}
QUOTAS = {"max.connections.per.ip": "0", "max.connections.per.ip.overrides": f"{network.address(CLIENT_HOST)}:10000"}


@dataclass(frozen=True)
class Effort:
    repeats: int
    idle_seconds: float


@dataclass
class Result:
    # The cell of the table.
    text: str
    # What the goal limits; None if the controllers have failed in another way.
    figure: float | None


def duration_text(seconds: float) -> str:
    return f"{seconds * 1000:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


def repeat(cluster: GrayCluster, repeats: int, measure: Callable[[], float | None], failure: str = "no writes") -> Result:
    """The median of a time, with a complete quorum before each measurement. One failure misses every goal."""
    outcomes: list[float | None] = []
    for _ in range(repeats):
        cluster.heal()
        time.sleep(SETTLE_SECONDS)
        if cluster.seconds_until_write(time.monotonic()) is None:
            outcomes = outcomes if None in outcomes else [*outcomes, None]
            break
        outcomes.append(measure())
        note(f"measured: {duration_text(outcomes[-1]) if outcomes[-1] else failure}")
    times = [seconds for seconds in outcomes if seconds is not None]
    failure += f" in {OUTAGE_SECONDS} s"
    if not times:
        return Result(failure, None)
    median = statistics.median(times)
    text = duration_text(median)
    if len(times) < len(outcomes):
        return Result(f"{failure} in {len(outcomes) - len(times)} of {len(outcomes)} runs, else {text}", None)
    return Result(f"{text} ({duration_text(min(times))} to {duration_text(max(times))})" if repeats > 1 else text, median)


def kill_leader(cluster: GrayCluster, condition: Callable[[], None] = lambda: None, wait_seconds: float = 0) -> float | None:
    """The time from `kill -9` of the leader to the next write, after a condition has been in force for a while."""
    leader = cluster.leader()
    condition()
    time.sleep(wait_seconds)
    # The condition alone can cause an election, or leave the quorum without a leader.
    leader = (cluster.leadership() or [leader])[0]
    killed = time.monotonic()
    cluster.controllers[leader].kill()
    return cluster.seconds_until_write(killed, others(leader))


def crash(cluster: GrayCluster, effort: Effort) -> Result:
    # Scheduling changes such a short time most.
    return repeat(cluster, 3 * effort.repeats, lambda: kill_leader(cluster))


def crash_with_dns(cluster: GrayCluster, effort: Effort, **orders: float) -> Result:
    wait_seconds = min(NAME_CACHE_SECONDS, effort.idle_seconds)
    return repeat(cluster, effort.repeats, lambda: kill_leader(cluster, lambda: cluster.order_all(**orders), wait_seconds))


def crash_with_slow_syncs(cluster: GrayCluster, effort: Effort, seconds: float) -> Result:
    def slow_down() -> None:
        cluster.order_all(sync_longer_seconds=seconds)

    return repeat(cluster, effort.repeats, lambda: kill_leader(cluster, slow_down, SETTLE_SECONDS))


def crash_far_apart(cluster: GrayCluster, effort: Effort, round_trip_ms: int) -> Result:
    def delay() -> None:
        cluster.set_links(NODES, NODES, delay_ms=round_trip_ms / 2)

    return repeat(cluster, effort.repeats, lambda: kill_leader(cluster, delay, SETTLE_SECONDS))


def crash_with_quotas(cluster: GrayCluster, effort: Effort) -> Result:
    """From the second measurement on, one of the remaining voters has started with the quota in its log."""
    time.sleep(SETTLE_SECONDS)
    cluster.ask_leader("the quotas are set", lambda it: topic_requests.set_broker_defaults(it, QUOTAS) == 0)
    result = repeat(cluster, effort.repeats, lambda: kill_leader(cluster))
    cluster.kill_all()
    cluster.start_stopped()
    if cluster.seconds_until_write(time.monotonic()) is None:
        return Result(f"{result.text}; none after a restart of all", None)
    return Result(f"{result.text}; a leader after a restart of all", result.figure)


def silent_host(cluster: GrayCluster, effort: Effort) -> Result:
    def measure() -> float | None:
        leader = cluster.leader()
        cluster.set_links([leader], [CLIENT_HOST, *NODES], cut=True)
        return cluster.seconds_until_write(time.monotonic(), others(leader))

    return repeat(cluster, effort.repeats, measure)


def large_packets(cluster: GrayCluster, effort: Effort) -> Result:
    def measure() -> float | None:
        cluster.set_links([cluster.leader()], NODES, bytes_max=1_400)
        return cluster.seconds_until_write(time.monotonic(), is_large=True)

    return repeat(cluster, effort.repeats, measure)


def hung_disk(cluster: GrayCluster, effort: Effort) -> Result:
    """The time until another node leads and has acknowledged a write. The first write makes the leader sync."""

    def measure() -> float | None:
        leader = cluster.leader()
        cluster.shims[leader].change(sync_longer_seconds=shim.HANG_SECONDS)
        begun = time.monotonic()
        cluster.seconds_until_write(begun)
        while not (leadership := cluster.leadership(others(leader))):
            if time.monotonic() - begun > OUTAGE_SECONDS:
                return None
            time.sleep(0.05)
        return cluster.seconds_until_write(begun, [leadership[0]])

    return repeat(cluster, effort.repeats, measure, "no other leader")


def elections_text(cluster: GrayCluster, epoch_before: int) -> tuple[str, bool]:
    """What has become of the leader of this epoch, and whether it still leads."""
    leadership = cluster.leadership()
    if leadership is None:
        return "no leader", False
    count = leadership[1] - epoch_before
    return {0: "no election", 1: "1 election"}.get(count, f"{count} elections"), count == 0


def idle(cluster: GrayCluster, effort: Effort, round_trip_ms: int) -> Result:
    time.sleep(SETTLE_SECONDS)
    epoch = until("a controller leads", cluster.leadership)[1]
    cluster.set_links(NODES, NODES, delay_ms=round_trip_ms / 2)
    time.sleep(effort.idle_seconds)
    text, is_stable = elections_text(cluster, epoch)
    text += f" in {effort.idle_seconds / 60:g} min" if effort.idle_seconds >= 60 else f" in {effort.idle_seconds:g} s"
    if cluster.seconds_until_write(time.monotonic()) is None:
        return Result(f"{text}, no writes", None)
    return Result(text, 0 if is_stable else None)


def no_brokers(cluster: GrayCluster, _effort: Effort) -> Result:
    time.sleep(SETTLE_SECONDS)
    cluster.set_links([cluster.leader()], [CLIENT_HOST], cut=True)
    time.sleep(BROKERS_AWAY_SECONDS)
    cluster.heal()
    end, broker = until("a controller leads", cluster.leadership)[2], cluster.stand_ins[0]
    until("a broker has read the log", lambda: broker.offset >= end)
    fenced = len(broker.fenced_brokers)
    return Result(f"{fenced} of {len(BROKERS)} brokers fenced", fenced)


def herd(cluster: GrayCluster, _effort: Effort) -> Result:
    for number in range(HERD_TOPICS):
        cluster.create_topic(f"large{number}", HERD_PARTITIONS)
    time.sleep(SETTLE_SECONDS)
    leader, epoch, snapshot = until("the leader has a snapshot", lambda: offered_snapshot(cluster), pause=0.5)
    process = Path(f"/proc/{cluster.controllers[leader].popen().pid}")
    # Resets the peak of the resident memory.
    (process / "clear_refs").write_text("5")
    before_mb = peak_memory_mb(process)
    # From the leader's host, because the network program cannot carry gigabytes.
    with on_host(leader):
        connections = [socket.create_connection((network.address(leader), PORT), REQUEST_SECONDS) for _ in range(HERD_BROKERS)]
    failed = HERD_BROKERS - snapshot_herd.fetch_all(connections, epoch, snapshot)
    growth_mb = peak_memory_mb(process) - before_mb
    elections, is_stable = elections_text(cluster, epoch)
    text = f"{growth_mb} MB more, {elections}" + (f", {failed} transfers fail" if failed else "")
    return Result(text, growth_mb if is_stable and not failed else None)


def offered_snapshot(cluster: GrayCluster) -> tuple[int, int, tuple[int, int]] | None:
    """The leader, its epoch, and the snapshot to which it sends a new broker."""
    leader, epoch, _ = until("a controller leads", cluster.leadership)
    connection = frames.Connection(cluster.controller_addresses[leader])
    with connection.socket:
        response = observer.send_fetch(connection, epoch, 0, 0)
    return (leader, epoch, response.snapshot) if response and response.snapshot and response.snapshot[0] > 0 else None


def peak_memory_mb(process: Path) -> int:
    return int(re.search(r"VmHWM:\s*(\d+) kB", (process / "status").read_text())[1]) * 1024 // 1_000_000


def raise_open_files_limit() -> None:
    """For this process and the controllers that it starts: the herd needs more than the usual 1,024."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
