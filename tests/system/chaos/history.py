"""Records the history that a chaos run is checked against: all responses to its clients, observers and readers."""

import json
import os
import threading
import time

import judge
from host_stalls import HostStalls

# The work of judging a topic grows with its history, and doubles with each request that had no answer; so clients
# turn to a new topic after so many.
TOPICS, REQUESTS_MAX, WITHOUT_ANSWER_MAX = 4, 100, 6


class History:
    """Everything that was asked and answered, in the order of the answers: `requests.jsonl` about topics, for
    checker/; `seen.jsonl` all else, for judge.py, which has seen it at once, too."""

    def __init__(self, directory):
        self.requests_path = os.path.join(directory, "requests.jsonl")
        self.seen_path = os.path.join(directory, "seen.jsonl")
        self.requests_file, self.seen_file = open(self.requests_path, "w"), open(self.seen_path, "w")
        self.lock = threading.Lock()
        self.requests = self.answers = self.clients = 0
        self.answered_at = time.monotonic()
        self.judges = judge.Judges()
        self.stalls = HostStalls(directory)
        self.stalls.start()
        self.topics = []  # names, of all that ever were
        self.counts = {}  # of the current ones: requests, and those without an answer
        for _ in range(TOPICS):
            self.new_topic()

    def next_client(self):
        with self.lock:
            self.clients += 1
            return self.clients

    def new_topic(self):
        name = f"t{len(self.topics)}"
        self.topics.append(name)
        self.counts[name] = [0, 0]

    def topic(self, rng):
        """One of the few that are asked about now."""
        with self.lock:
            return rng.choice(list(self.counts))

    def note(self, **request):
        with self.lock:
            self.requests += 1
            has_answer = request["out"] != "unknown"
            if has_answer:
                self.answers += 1
                self.answered_at = time.monotonic()
            self.requests_file.write(json.dumps(request) + "\n")
            self.count(request["topic"], has_answer)

    def count(self, name, has_answer):
        counts = self.counts.get(name)
        if counts is None:
            return  # it was under way when the others left
        counts[0] += 1
        counts[1] += not has_answer
        if counts[0] >= REQUESTS_MAX or counts[1] >= WITHOUT_ANSWER_MAX:
            del self.counts[name]
            self.new_topic()

    def saw(self, what, **event):
        """Something that judge.py knows how to judge."""
        event["what"] = what
        with self.lock:
            self.seen_file.write(json.dumps(event) + "\n")
            self.judges.take(event)

    def saw_now(self, what: str, **event: object) -> None:
        """The same, with the present time on both clocks."""
        self.saw(what, at=time.monotonic(), running=self.running_time(), **event)

    def running_time(self) -> float:
        """A monotonic clock that stands still while this machine stalls."""
        return time.monotonic() - self.stalls.seconds()

    def close(self):
        self.requests_file.close()
        self.seen_file.close()
