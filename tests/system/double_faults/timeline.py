"""What the metadata log says about a scenario, compared with what happened to the brokers."""

import json
import re
from dataclasses import dataclass

# The default of broker.session.timeout.ms.
SESSION_SECONDS = 9
# A controller reads a heartbeat later than it is captured, and a record is stamped before it is committed.
TOLERANCE_SECONDS = 0.5


@dataclass
class Event:
    """Steps cause pause, resume, shutdown and exit. The log has fence, register and leader."""

    time: float
    kind: str
    broker: int
    # The topic id and the index, for a change of the leader.
    partition: tuple[str, int] | None = None


def read_events(dump: str, topics: list[str]) -> list[Event]:
    """The events in the output of kafka-dump-log since the first of these topics was created."""
    events, topic_ids = [], set()
    for milliseconds, payload in re.findall(r"(?m)^\| offset: \d+ \w+Time: (\d+) .* payload: (\{.*\})$", dump):
        record, time = json.loads(payload), int(milliseconds) / 1000
        kind, data = record["type"], record["data"]
        if kind == "TOPIC_RECORD" and data["name"] in topics:
            topic_ids.add(data["topicId"])
        elif not topic_ids:
            continue
        elif kind == "REGISTER_BROKER_RECORD":
            events.append(Event(time, "register", data["brokerId"]))
        elif kind == "BROKER_REGISTRATION_CHANGE_RECORD" and data.get("fenced") == 1:
            events.append(Event(time, "fence", data["brokerId"]))
        elif kind.startswith("PARTITION_") and "leader" in data and data["topicId"] in topic_ids:
            events.append(Event(time, "leader", data["leader"], (data["topicId"], data["partitionId"])))
    assert len(topic_ids) == len(topics), "the metadata log lacks topics of the scenario"
    return events


def seconds_without_leader(events: list[Event], end: float) -> float:
    """The total time in which a partition had no leader or one that did not run, for the worst partition."""
    leaders: dict[tuple[str, int], int] = {}
    seconds: dict[tuple[str, int], float] = {}
    down, previous = {-1}, 0.0
    for event in [*events, Event(end, "end", -1)]:
        for partition, leader in leaders.items():
            seconds[partition] = seconds.get(partition, 0) + (event.time - previous if leader in down else 0)
        previous = event.time
        if event.partition:
            leaders[event.partition] = event.broker
        elif event.kind in ("pause", "exit"):
            down.add(event.broker)
        elif event.kind in ("resume", "register"):
            down.discard(event.broker)
    return max(seconds.values())


def session_violations(events: list[Event], heartbeats: dict[int, list[float]]) -> list[str]:
    """The fencings and registrations that ended the session of a living broker before its timeout.

    A broker on a silent host counts as living, since a controller cannot know more."""
    violations, ended = [], set()
    for event in events:
        if event.kind in ("shutdown", "exit"):
            ended.add(event.broker)
        elif event.kind == "register" and event.broker in ended:
            ended.remove(event.broker)
        elif event.kind in ("fence", "register") and event.broker not in ended:
            age = event.time - max(it for it in heartbeats[event.broker] if it < event.time - TOLERANCE_SECONDS)
            if age < SESSION_SECONDS - TOLERANCE_SECONDS:
                action = "was fenced" if event.kind == "fence" else "lost its id to a second process"
                violations.append(f"living broker {event.broker} {action} {age:.1f} s after a heartbeat")
    return violations
