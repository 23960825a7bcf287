"""Samples the usage of the controllers of a soak run with brokers, and follows all logs, from a thread."""

import re
import threading
import time
from collections.abc import Sequence

import resource_usage
import soak_judge
from resource_usage import Usage
from soak_cluster import HISTORY_BYTES, Controller, SoakCluster
from soak_judge import Sample
from soak_logs import LogFollower

from harness import stock
from harness.process import Process
from harness.progress import note

# For each controller, however long the run is.
SAMPLES_MAX = 2000
PAUSE_SECONDS = 2
PANIC, OUT_OF_MEMORY = re.compile("panicked"), re.compile("OutOfMemoryError")
# The journal fills and empties too slowly for a level; the limit of the whole directory covers it.
JOURNAL = "*.jnl"


class Monitor:
    def __init__(self, cluster: SoakCluster, clients: Sequence[Process], minutes: float) -> None:
        self.cluster, self.minutes = cluster, minutes
        self.samples: dict[int, list[Sample]] = {it.id: [] for it in cluster.nodes}
        self.most = Usage(0, 0, 0, 0)
        self.controller_logs = [LogFollower(it, PANIC) for it in cluster.nodes]
        self.logs = self.controller_logs + [LogFollower(it, stock.FORBIDDEN) for it in cluster.stock_brokers]
        self.logs += [LogFollower(it, OUT_OF_MEMORY) for it in clients]
        self.begin = time.monotonic()
        self.is_over = threading.Event()
        self.thread = threading.Thread(target=self.run, name="monitor", daemon=True)

    def start(self) -> None:
        self.begin = time.monotonic()
        self.thread.start()

    def stop(self) -> None:
        self.is_over.set()
        self.thread.join()

    def minute(self) -> float:
        return (time.monotonic() - self.begin) / 60

    def run(self) -> None:
        next_sample, is_over = 0.0, False
        while not is_over:
            is_over = self.is_over.wait(PAUSE_SECONDS)
            for log in self.logs:
                log.read_new_lines()
            if self.minute() >= next_sample:
                next_sample += self.minutes / SAMPLES_MAX
                for node in self.cluster.nodes:
                    self.sample(node)

    def sample(self, node: Controller) -> None:
        process = node.process
        if process is None:
            return
        try:
            usage = resource_usage.measure(process.pid, node.data)
        except (OSError, KeyError):
            return  # A fault has just ended it.
        self.most = resource_usage.highest([self.most, usage])
        without_journal = usage._replace(disk_mb=resource_usage.disk_mb(node.data, JOURNAL))
        self.samples[node.id].append(Sample(self.minute(), without_journal))

    def elections(self) -> int:
        return sum(it.elections for it in self.controller_logs)

    def latest(self) -> str:
        return "; ".join("{}: {} {} {} {}".format(id, *samples[-1].usage) for id, samples in self.samples.items() if samples)

    def problems(self) -> list[str]:
        return [it.problem for it in self.logs if it.problem] + resource_usage.exceeded_limits(self.most, HISTORY_BYTES)

    def growth(self, long_lived: Controller) -> list[str] | None:
        """None if the run is too short. A restart frees all but the disk, so the rest counts for `long_lived` only."""
        verdicts = []
        for node in self.cluster.nodes:
            samples = self.samples[node.id]
            note("{}: the middle third has the level {}, the last {}".format(node.name, *soak_judge.levels(samples, self.minutes)))
            figures = Usage._fields if node is long_lived else ("disk_mb",)
            verdicts.append(soak_judge.growth(node.name, samples, self.minutes, figures))
        return None if None in verdicts else [problem for verdict in verdicts for problem in verdict or []]
