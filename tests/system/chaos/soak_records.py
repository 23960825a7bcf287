"""Judges the records of a soak run with brokers, from the events that Kafka's verifiable clients print.

The values of the records are consecutive numbers. They are kept as ranges, so the memory does not grow with the run.
"""

import bisect
from collections.abc import Mapping
from typing import Any

# One defect can affect every later record.
PROBLEMS_MAX = 10
Event = Mapping[str, Any]


class Ranges:
    """A set of integers."""

    def __init__(self, *bounds: int) -> None:
        # Ascending: the first number of a range, the first number after it, the first number of the next range, and so on.
        self.bounds = list(bounds)

    def __contains__(self, number: int) -> bool:
        return bisect.bisect_right(self.bounds, number) % 2 == 1

    def __len__(self) -> int:
        return sum(self.bounds[1::2]) - sum(self.bounds[::2])

    def __sub__(self, other: Ranges) -> Ranges:
        result = Ranges()
        for bound in sorted({*self.bounds, *other.bounds}):
            if (bound in self and bound not in other) != (len(result.bounds) % 2 == 1):
                result.bounds.append(bound)
        return result

    def __str__(self) -> str:
        shown = ", ".join(f"{first} to {end - 1}" for first, end in zip(self.bounds[:10:2], self.bounds[1:10:2]))
        return f"{len(self)} records (values {shown}{', …' if len(self.bounds) > 10 else ''})"

    def add(self, number: int) -> None:
        at = bisect.bisect_right(self.bounds, number)
        if at % 2 == 0:
            start, end = max(0, at - 1), at + 1
            self.bounds[start:end] = sorted({*self.bounds[start:end]} ^ {number, number + 1})

    def copy(self) -> Ranges:
        return Ranges(*self.bounds)


class TopicRecords:
    """The records that one client has reported for one topic."""

    def __init__(self, topic: str) -> None:
        self.topic, self.values = topic, Ranges()
        self.last_offsets: dict[int, int] = {}
        self.problems: list[str] = []

    def add(self, event: Event) -> None:
        """A consumer may read an offset again after a rebalance. It must then find a value that it has read before."""
        value, partition, offset = int(event["value"]), event["partition"], event["offset"]
        last_offset = self.last_offsets.get(partition, -1)
        where = f"{self.topic}-{partition} has the value {value} at offset {offset}"
        if offset > last_offset and value in self.values:
            self.report(f"{where}, which is a duplicate")
        elif offset <= last_offset and value not in self.values:
            self.report(f"{where}, but had other records up to offset {last_offset} before")
        self.values.add(value)
        self.last_offsets[partition] = max(offset, last_offset)

    def report(self, problem: str) -> None:
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(problem)


class RecordJudge:
    """What the producer had acknowledged, what a consumer read from that topic, and what one read from the copy."""

    def __init__(self) -> None:
        self.acknowledged, self.consumed, self.copied = TopicRecords("input"), TopicRecords("input"), TopicRecords("copy")

    def on_producer_event(self, event: Event) -> None:
        """Offsets are not judged here: a repeated request is acknowledged after later ones, and its response can lack the offset."""
        if event["name"] == "producer_send_success":
            self.acknowledged.values.add(int(event["value"]))

    def on_consumer_event(self, event: Event) -> None:
        if event["name"] == "record_data":
            (self.copied if event["topic"] == self.copied.topic else self.consumed).add(event)

    def problems(self) -> list[str]:
        """The violations that no later event can correct."""
        return self.consumed.problems + self.copied.problems

    def unconsumed(self, values: Ranges) -> list[str]:
        missing = values - self.consumed.values
        return [f"{missing} were acknowledged and not consumed"] if missing else []

    def uncopied(self, values: Ranges) -> list[str]:
        missing = values - self.copied.values
        return [f"{missing} of the input are not in the copy"] if missing else []

    def final_problems(self) -> list[str]:
        """All violations, once the producer has stopped and the other clients have read everything."""
        problems = self.problems() + self.unconsumed(self.acknowledged.values) + self.uncopied(self.consumed.values)
        if extra := self.copied.values - self.consumed.values:
            problems.append(f"{extra} of the copy are not in the input")
        if not self.acknowledged.values:
            problems.append("no record was acknowledged")
        return problems
