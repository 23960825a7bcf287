"""Judges the cluster of a soak run with brokers: its replicas, its processes, the copier's errors, and the growth of the controllers' usage."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from resource_usage import Usage

from harness.process import Process

REPLICAS = 3
# The caches and the history of a controller are full after the first third of a run of this length.
JUDGED_MINUTES_MIN = 60
# How far the level of the last third of a run may be above that of the middle third.
GROWTH_MAX = Usage(memory_mb=8, disk_mb=8, open_files=10, threads=4)
SAMPLES_MIN = 20
# The kinds of errors with which the copier may exit.
TIMEOUTS, REJECTED_COMMITS = "timeouts", "rejected commits"


class Sample(NamedTuple):
    minute: float
    usage: Usage


def out_of_sync(isrs: Mapping[str, Sequence[int]]) -> list[str]:
    """`isrs` has the in-sync replicas by partition."""
    if not isrs:
        return ["the brokers describe no partition"]
    return [f"{name} has the in-sync replicas {isr}" for name, isr in isrs.items() if len(isr) != REPLICAS]


def expected_copier_error(exception: str, was_broker_isolated: bool) -> str | None:
    """The kind of an error that the copier can also meet with Apache's controller; None for any other error."""
    # The copier cannot be told to wait longer than 60 s for a broker.
    if "TimeoutException" in exception or "timed out" in exception:
        return TIMEOUTS
    # A broker without new metadata still acts as the transaction coordinator. It knows neither the transaction nor the producer
    # epoch that its successor has begun, and rejects the commit. The next start of the copier aborts that transaction.
    if was_broker_isolated and ("InvalidTxnStateException" in exception or "ProducerFencedException" in exception):
        return REJECTED_COMMITS
    return None


def exited(processes: Iterable[Process]) -> list[str]:
    statuses = ((it, it.exit_status()) for it in processes)
    return [f"{it.name} exited by itself with status {status}, see {it.log}" for it, status in statuses if status is not None]


def level(samples: Sequence[Sample], first_minute: float, last_minute: float) -> Usage | None:
    """The tenth percentile of each figure; None with too few samples.

    A leak raises it. Peaks do not, such as the connections of a leader or the history just before a deletion."""
    usages = [it.usage for it in samples if first_minute <= it.minute < last_minute]
    if len(usages) < SAMPLES_MIN:
        return None
    return Usage(*(sorted(values)[len(values) // 10] for values in zip(*usages, strict=True)))


def levels(samples: Sequence[Sample], minutes: float) -> tuple[Usage | None, Usage | None]:
    """Those of the middle third and of the last third."""
    return level(samples, minutes / 3, minutes * 2 / 3), level(samples, minutes * 2 / 3, minutes)


def growth(name: str, samples: Sequence[Sample], minutes: float, figures: Sequence[str]) -> list[str] | None:
    """A sentence for each of these fields of `Usage` that does not level off; None if the run is too short to judge."""
    if minutes < JUDGED_MINUTES_MIN:
        return None
    middle, last = levels(samples, minutes)
    if middle is None or last is None:
        return [f"{name} has too few samples of its usage"]
    return [
        f"{figure} of {name} does not level off: {before} in the middle third, {after} in the last; it may grow by {limit}"
        for figure, before, after, limit in zip(Usage._fields, middle, last, GROWTH_MAX, strict=True)
        if figure in figures and after - before > limit
    ]
