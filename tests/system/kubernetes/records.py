"""Writes numbered records to a broker in the cluster, and reads them back."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from cluster import Namespace

PAUSE_SECONDS = 3
RECORDS_PER_TURN = 100


class Records:
    def __init__(self, namespace: Namespace, service: str) -> None:
        self.namespace = namespace
        self.kcat = f"kcat -b {service}.{namespace.name}.svc.cluster.local:9092"
        self.counts: Counter[str] = Counter()

    def create(self, topic: str) -> None:
        """Needs the active controller. A producer cannot create the topic: it fails if it then asks a broker that has older metadata."""
        metadata = f"{self.kcat} -L -t {topic}"
        self.namespace.wait_until(f"the topic {topic}", lambda: "partition 0," in self.namespace.run(metadata, status=None), pause=1)
        self.counts[topic] = 0

    def write(self, topic: str, count: int) -> None:
        if topic not in self.counts:
            self.create(topic)
        numbers = f"seq {self.counts[topic] + 1} {self.counts[topic] + count}"
        self.namespace.run(f"{numbers} | {self.kcat} -P -X enable.idempotence=true -t {topic}")
        self.counts[topic] += count

    def verify(self) -> None:
        """Each topic exists, and has all its records, once and in order."""
        metadata = self.namespace.run(f"{self.kcat} -L")
        missing = [topic for topic in self.counts if f'topic "{topic}" with' not in metadata]
        assert not missing, missing
        found = self.namespace.run(f"for topic in {' '.join(self.counts)}; do {self.kcat} -C -e -q -X fetch.wait.max.ms=10 -t $topic -f '%t:%s '; done")
        expected = [f"{topic}:{number + 1}" for topic, count in self.counts.items() for number in range(count)]
        assert found.split() == expected, f"{len(found.split())} of {len(expected)} records were read"
        self.namespace.note(f"all {len(expected)} records of {len(self.counts)} topics were read")

    @contextmanager
    def written_meanwhile(self) -> Iterator[None]:
        """Each turn creates a topic, and adds records to another one."""
        has_ended = threading.Event()
        seconds: list[float] = []

        def take_turns() -> None:
            while not has_ended.wait(PAUSE_SECONDS):
                begin = time.monotonic()
                self.create(f"turn{len(self.counts)}")
                self.write("numbers", RECORDS_PER_TURN)
                seconds.append(time.monotonic() - begin)

        with ThreadPoolExecutor(1) as pool:
            turns = pool.submit(take_turns)
            try:
                yield
            finally:
                has_ended.set()
            turns.result()
        self.namespace.note(f"the longest of {len(seconds)} turns of writes took {max(seconds):.1f} s")
        self.verify()
