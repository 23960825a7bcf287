"""Checks what the observers, readers, producer id clients and the write probe of a chaos run saw for invariant violations.

The judges process one event at a time, during the run or later from its file, and return the problem if there is one.
`checker/` checks acknowledged writes and consistent reads, from their whole history.
"""

import math
from collections.abc import Iterable
from typing import Any

PRODUCER_IDS_IN_BLOCK = 1_000
# A leader corrects a log time that is in the future by more than this. A reader sees a smaller step, because it asks later.
TIME_CORRECTION_MS_MIN, READ_TIME_CORRECTION_MS_MIN = 60_000, 30_000
# No node may report a healthy cluster when writes have failed for this long.
HEALTHY_WITHOUT_WRITES_SECONDS = 10
# A node can see that writes succeed again this much earlier than the probe does.
PROBE_LAG_SECONDS = 2


def is_time_correction(before: int, after: int, step_min: int, earliest: float) -> bool:
    """Whether the log's time returns from the future: in a large step, and not to before the run began."""
    return before - after > step_min and after >= earliest


class Position:
    """How far an observer has come, as a broker knows it."""

    def __init__(self):
        self.offset = self.last_epoch = self.leader_epoch = self.last_time = 0
        self.high_watermark = -1


class Log:
    """Checks the metadata log: data seen at an offset never changes, and no observer has to truncate."""

    def __init__(self):
        self.positions = {}
        self.batches = {}  # first offset: what is there, and who saw it first
        self.end, self.earliest_time = 0, math.inf

    def position(self, who):
        return self.positions.setdefault(who, Position())

    def fetched(self, event):
        """An answer to a Fetch: who, and what the answer had of: leader_epoch, diverging (epoch, end),
        snapshot (end, epoch), batches (first, end, epoch, time, checksum), high_watermark."""
        position, who = self.position(event["who"]), event["who"]
        position.leader_epoch = max(position.leader_epoch, event.get("leader_epoch", 0))
        if "diverging" in event:
            yield f"{who} at {position.offset} is told that its log diverges at {event['diverging'][1]}"
        if "snapshot" in event:
            end, epoch = event["snapshot"]
            if end < position.offset:
                yield f"{who} at {position.offset} is sent back to a snapshot of {end}"
            position.offset, position.last_epoch = end, epoch
        for batch in event.get("batches", []):
            yield from self.batch(who, position, *batch)
        if "high_watermark" in event:
            yield from self.high_watermark(who, position, event["high_watermark"])

    def batch(self, who, position, first, end, epoch, time, checksum):
        if first != position.offset:
            yield f"{who} at {position.offset} gets a batch at {first}"
        if epoch < position.last_epoch:
            yield f"{who} sees the epoch go back at offset {first}, from {position.last_epoch} to {epoch}"
        is_corrected = is_time_correction(position.last_time, time, TIME_CORRECTION_MS_MIN, self.earliest_time)
        self.earliest_time = min(self.earliest_time, time)
        if time < position.last_time and not is_corrected:
            yield f"{who} sees the log's time go back at offset {first}, from {position.last_time} to {time}"
        told = (end, epoch, time, checksum)
        before, whose = self.batches.setdefault(first, (told, who))
        if before != told:
            yield f"at offset {first} {who} shows another batch than {whose} did"
        self.end = max(self.end, end)
        position.offset, position.last_epoch, position.last_time = end, epoch, time

    def high_watermark(self, who, position, told):
        if told < 0:
            return  # a new leader that does not know it yet
        seen = max(position.high_watermark, position.offset)
        if told < seen:
            yield f"{who} is told a high watermark of {told} after {seen}"
        position.high_watermark = max(position.high_watermark, told)


class ProducerIds:
    """No producer id is allocated twice, by any leader."""

    def __init__(self):
        self.blocks = {}

    def given(self, event):
        """Producer ids: start, count, and where they came from."""
        start, count, where = event["start"], event["count"], event["where"]
        taken = self.blocks.setdefault(start // PRODUCER_IDS_IN_BLOCK, [])
        for other, size, whose in taken:
            if start < other + size and other < start + count:
                yield f"producer id {max(start, other)} was given out by {whose} and by {where}"
        taken.append((start, count, where))

    def times(self):
        return sum(len(block) for block in self.blocks.values())


class PlainReads:
    """What a node shows of its own state: it never goes back while the node runs, and at one offset all nodes
    show the same."""

    NEVER_BACK = ("term", "offset", "time")

    def __init__(self):
        self.newest = {}
        self.topics = {}
        self.earliest_time = math.inf

    def shown(self, event):
        """A plain read: the node, which of its lives, and what of term, offset, time the answer had; and the
        topic, if it was asked about one that is there."""
        for what in self.NEVER_BACK:
            if what not in event:
                continue
            key = (event["node"], event["life"], what)
            before = self.newest.get(key, 0)
            if what == "time":
                if is_time_correction(before, event[what], READ_TIME_CORRECTION_MS_MIN, self.earliest_time):
                    before = 0
                self.earliest_time = min(self.earliest_time, event[what] or math.inf)
            if event[what] < before:
                yield f"{event['node']} shows {what} {event[what]} after {before}"
            self.newest[key] = max(before, event[what])
        if "topic" in event:
            key, value = (event["topic"], event["offset"]), (event["id"], event["count"])
            before, node = self.topics.setdefault(key, (value, event["node"]))
            if before != value:
                yield f"at offset {event['offset']} {event['node']} shows {event['topic']} as {value}, {node} as {before}"


class Availability:
    """While a majority can talk and sync, writes resume within a stated time. No node reports a healthy cluster after
    writes have failed for 10 s. Each event has the monotonic time `at`, and the time `running`, which omits the stalls of
    the machine: during those, no node can talk and sync."""

    def __init__(self) -> None:
        self.last_write: dict[str, Any] | None = None
        self.expectation: dict[str, Any] | None = None
        # The first report of a healthy cluster that came too long after the last acknowledgement.
        self.late_report: dict[str, Any] | None = None
        # Each outage is reported once by each check.
        self.is_outage_reported = self.is_health_reported = False
        self.writes = self.reports = 0

    def expected(self, event: dict[str, Any]) -> Iterable[str]:
        """From now on writes may fail for `seconds`, or for any time if that is None. `faults` says what is in force."""
        self.expectation = None if event["seconds"] is None else event
        return ()

    def acknowledged(self, event: dict[str, Any]) -> Iterable[str]:
        self.last_write, self.late_report = event, None
        self.is_outage_reported = self.is_health_reported = False
        self.writes += 1
        return ()

    def health(self, event: dict[str, Any]) -> Iterable[str]:
        """The `status` of `/v1/health` of a `node`, which was asked at the time `asked`."""
        self.reports += 1
        if event["status"] == "healthy" and self.failing_seconds(event["asked"]) > HEALTHY_WITHOUT_WRITES_SECONDS:
            self.late_report = self.late_report or event
        return ()

    def attempted(self, event: dict[str, Any]) -> Iterable[str]:
        """The probe begins a write. Only this event is judged, so a time in which nothing was tried is no outage."""
        now, expectation, report = event["running"], self.expectation, self.late_report
        if expectation and not self.is_outage_reported:
            seconds = now - max(it["running"] for it in (expectation, self.last_write) if it)
            if seconds > expectation["seconds"]:
                self.is_outage_reported = True
                yield (
                    f"writes do not resume within {expectation['seconds']:.1f} s, although a majority can talk and sync "
                    f"({expectation['faults']})"
                )
        if report and not self.is_health_reported and now - report["running"] > PROBE_LAG_SECONDS:
            self.is_health_reported = True
            seconds = self.failing_seconds(report["asked"])
            yield f"{report['node']} reports a healthy cluster after writes have failed for {seconds:.1f} s"

    def failing_seconds(self, now: float) -> float:
        return now - self.last_write["at"] if self.last_write else 0


class Judges:
    """All of them. An event names in "what" who is to judge it."""

    def __init__(self):
        self.log, self.producer_ids, self.plain_reads = Log(), ProducerIds(), PlainReads()
        self.availability = Availability()
        self.problems = []
        self.judge = {
            "fetched": self.log.fetched,
            "given": self.producer_ids.given,
            "shown": self.plain_reads.shown,
            "expected": self.availability.expected,
            "attempted": self.availability.attempted,
            "acknowledged": self.availability.acknowledged,
            "health": self.availability.health,
        }

    def take(self, event):
        self.problems += self.judge[event["what"]](event)


def problems_of(events):
    """What is wrong with a whole run, read from its file."""
    judges = Judges()
    for event in events:
        judges.take(event)
    return judges.problems
