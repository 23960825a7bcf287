"""The rows of the table: a fault, how it is measured, and YAKt's goal."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

import measurements as measure
from gray_cluster import OUTAGE_SECONDS, GrayCluster
from measurements import Effort, Result

# Just below Apache's shortest time in the row `far-crash`. It is the goal unless this host has a result of its own.
APACHE_FAR_CRASH_SECONDS = 6.0


@dataclass(frozen=True)
class Row:
    name: str
    fault: str
    goal: str
    # The highest figure that meets the goal.
    limit: float
    measure: Callable[[GrayCluster, Effort], Result]
    is_time: bool = True
    # It waits for most of its time, so it can run beside another row.
    is_mostly_idle: bool = False
    must_beat_apache: bool = False
    settings: Mapping[str, object] = field(default_factory=dict)


def idle_row(round_trip_ms: int) -> Row:
    idle = partial(measure.idle, round_trip_ms=round_trip_ms)
    fault = f"round trip of {round_trip_ms} ms, idle"
    return Row(f"idle-{round_trip_ms}ms", fault, "no election", 0, idle, is_time=False, is_mostly_idle=True)


ROWS = [
    Row("crash", "`kill -9` of the leader", "60 ms", 0.06, measure.crash),
    Row("silent-host", "the leader's host is silent", "1.5 s", 1.5, measure.silent_host),
    Row(
        "slow-dns",
        "DNS takes 300 ms; the leader ends",
        "1 s",
        1,
        partial(measure.crash_with_dns, lookup_longer_seconds=0.3),
        is_mostly_idle=True,
    ),
    Row(
        "no-dns",
        "DNS is down; the leader ends",
        "1 s",
        1,
        partial(measure.crash_with_dns, lookups_fail=True),
        is_mostly_idle=True,
    ),
    idle_row(150),
    idle_row(300),
    Row(
        "far-crash",
        "round trip of 300 ms; the leader ends",
        "faster than Apache's",
        APACHE_FAR_CRASH_SECONDS,
        partial(measure.crash_far_apart, round_trip_ms=300),
        must_beat_apache=True,
    ),
    Row("syncs-150ms", "syncs take 150 ms; the leader ends", "3 s", 3, partial(measure.crash_with_slow_syncs, seconds=0.15)),
    Row(
        "syncs-1s",
        "syncs take 1 s; the leader ends",
        "a leader",
        OUTAGE_SECONDS,
        partial(measure.crash_with_slow_syncs, seconds=1),
    ),
    Row("large-packets", "the leader's large packets are dropped", "3 s", 3, measure.large_packets),
    Row("hung-disk", "the leader's disk hangs", "another leader within 5 s", 5, measure.hung_disk),
    Row("no-brokers", "no broker reaches the leader", "none fenced", 0, measure.no_brokers, is_time=False),
    Row(
        "herd",
        "1,000 brokers fetch a snapshot",
        "50 MB, no election",
        50,
        measure.herd,
        is_time=False,
        settings=measure.HERD_SETTINGS,
    ),
    Row(
        "quota",
        "`max.connections.per.ip=0` is a default for brokers; the leader ends",
        "no effect on voters: 1 s",
        1,
        measure.crash_with_quotas,
    ),
]
BY_NAME = {row.name: row for row in ROWS}
