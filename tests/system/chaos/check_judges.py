"""Tests the judges of a chaos run: corrupts the run's valid history in one place at a time, and requires a judge to
report each corruption."""

import json
import os
import subprocess

import judge


def overlooked(history, note):
    """What the judges overlook in this run, as sentences."""
    seen, topics = read(history.seen_path), by_topic(read(history.requests_path))
    path = history.requests_path.replace(".jsonl", "-spoiled.jsonl")
    noticed, problems = [], []

    def attempt(what, is_noticed):
        try:
            if is_noticed():
                noticed.append(what)
            else:
                problems.append(f"the judges overlook {what}")
        except LookupError:
            note(f"the history of this run has no place for {what}")

    for what, spoil, words in SPOILED_SIGHTS:
        attempt(what, lambda: any(words in problem for problem in judge.problems_of(spoil(seen))))
    for what, spoil in SPOILED_REQUESTS:
        attempt(what, lambda: not linearizable(write(path, spoil(topics)))[1])
    note("spoiled in one place, the same history is objected to: " + ", ".join(noticed))
    return problems if noticed else ["nothing could be spoiled"]


def linearizable(path):
    """What the checker says, and whether it is satisfied."""
    command = [os.environ["CHECKER"], path, path.replace(".jsonl", "") + ".html"]
    checker = subprocess.run(command, stdout=subprocess.PIPE, text=True)
    return checker.stdout.strip(), checker.returncode == 0


def read(path):
    with open(path) as file:
        return [json.loads(line) for line in file]


def write(path, events):
    with open(path, "w") as file:
        file.writelines(json.dumps(event) + "\n" for event in events)
    return path


def last(events, fits):
    """The position of the last event that can be spoiled in this way; LookupError if there is none."""
    for at in range(len(events) - 1, -1, -1):
        if fits(events[at]):
            return at
    raise LookupError


def changed(events, at, **fields):
    return [*events[:at], {**events[at], **fields}, *events[at + 1 :]]


def id_twice(seen):
    given = seen[last(seen, lambda it: it["what"] == "given")]
    return [*seen, {**given, "where": "another node"}]


def shared_batch(seen):
    """Position and batches of a Fetch by an observer that had read before, in a range another had already read."""
    whose = {}
    for event in seen:
        for batch in event.get("batches", []):
            whose.setdefault(batch[0], event["who"])

    def fits(event):
        batches = event.get("batches", [])
        return batches and batches[0][0] > 0 and whose[batches[0][0]] != event["who"]

    at = last(seen, fits)
    return at, seen[at]["batches"]


def with_batch(seen, change):
    at, ((first, end, epoch, time, checksum), *rest) = shared_batch(seen)
    return changed(seen, at, batches=[change(first, end, epoch, time, checksum), *rest])


def taken_back(seen):
    return with_batch(seen, lambda first, end, epoch, time, checksum: (first, end, epoch, time, checksum ^ 1))


def epoch_back(seen):
    return with_batch(seen, lambda first, end, epoch, time, checksum: (first, end, 0, time, checksum))


def time_back(seen):
    return with_batch(seen, lambda first, end, epoch, time, checksum: (first, end, epoch, time - 1_000_000_000, checksum))


def time_slightly_back(seen: list[dict]) -> list[dict]:
    """By less than the correction of a time in the future."""
    at, _ = shared_batch(seen)
    judges = judge.Judges()
    for event in seen[:at]:
        judges.take(event)
    before = judges.log.position(seen[at]["who"]).last_time
    return with_batch(seen, lambda first, end, epoch, _time, checksum: (first, end, epoch, before - 1, checksum))


def sent_back(seen):
    at, ((first, *_), *_) = shared_batch(seen)
    return changed(seen, at, high_watermark=first - 1)


def older_state(seen):
    shown = last(seen, lambda it: it.get("offset", 0) > 0)
    return [*seen, {**seen[shown], "offset": 0}]


def disagreement(seen):
    shown = seen[last(seen, lambda it: "topic" in it)]
    return [*seen, {**shown, "node": 0, "count": shown["count"] + 1}]


def with_outage(seen: list[dict], seconds: float, *events: dict) -> list[dict]:
    """The history up to its last acknowledged write, then these events, and an attempt so many seconds after that write."""
    end = last(seen, lambda it: it["what"] == "acknowledged")
    return [*seen[: end + 1], *events, {"what": "attempted", **later(seen[end], seconds)}]


def later(event: dict, seconds: float) -> dict:
    return {"at": event["at"] + seconds, "running": event["running"] + seconds}


def writes_stop(seen: list[dict]) -> list[dict]:
    expected = seen[last(seen, lambda it: it["what"] == "expected" and it["seconds"] is not None)]
    return with_outage(seen, expected["seconds"] + 0.1, expected | {"running": 0})


def healthy_without_writes(seen: list[dict]) -> list[dict]:
    seconds = judge.HEALTHY_WITHOUT_WRITES_SECONDS + 0.1
    times = later(seen[last(seen, lambda it: it["what"] == "acknowledged")], seconds)
    report = seen[last(seen, lambda it: it["what"] == "health")] | times | {"status": "healthy", "asked": times["at"]}
    return with_outage(seen, seconds + judge.PROBE_LAG_SECONDS + 0.1, report)


def by_topic(requests):
    topics = {}
    for request in requests:
        topics.setdefault(request["topic"], []).append(request)
    return list(topics.values())


def last_read(topics, fits):
    """A topic of which every outcome is known, and the read at its end, when nothing else went on."""
    def can_be_spoiled(requests):
        return requests[-1]["op"] == "read" and all(it["out"] != "unknown" for it in requests) and fits(requests)

    requests = topics[last(topics, can_be_spoiled)]
    return requests, len(requests) - 1


def lost_write(topics):
    requests, at = last_read(topics, lambda it: it[-1]["count"] > 0)
    return changed(requests, at, count=0, id="")


def refused_write(topics):
    """The clients keep no account of what was refused."""
    requests, at = last_read(topics, lambda it: it[-1]["count"] > 0)
    return [it for it in requests if (it["op"], it["id"]) != ("create", requests[at]["id"])]


def earlier(requests):
    return [it for it in requests if it["op"] == "read" and it["count"] > 0]


def stale_read(topics):
    requests, at = last_read(topics, lambda it: it[-1]["count"] == 0 and earlier(it))
    older = earlier(requests)[-1]
    return changed(requests, at, count=older["count"], id=older["id"])


# What is wrong then; the words that a judge must find for it.
SPOILED_SIGHTS = [
    ("a producer id that is given out twice", id_twice, "was given out by"),
    ("a record that is taken back", taken_back, "shows another batch"),
    ("an observer that is sent back", sent_back, "is told a high watermark"),
    ("an epoch that goes back", epoch_back, "sees the epoch go back"),
    ("log time that goes back", time_back, "sees the log's time go back"),
    ("log time that goes back by a millisecond", time_slightly_back, "sees the log's time go back"),
    ("a node that shows an older state", older_state, "shows offset 0 after"),
    ("two nodes that disagree", disagreement, "0 shows"),
    ("writes that do not resume", writes_stop, "writes do not resume"),
    ("a healthy cluster without writes", healthy_without_writes, "reports a healthy cluster"),
]
SPOILED_REQUESTS = [
    ("an acknowledged write that is lost", lost_write),
    ("a refused write that happens all the same", refused_write),
    ("a consistent read that is stale", stale_read),
]
