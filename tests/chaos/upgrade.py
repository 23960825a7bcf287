"""Tests a rolling upgrade of a quorum under client load. Run by `scripts/suites/upgrade`."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

import client
import cluster as clusters

if TYPE_CHECKING:
    from run import Run

# With each release beside the other, clients are at work for so long.
SECONDS_BETWEEN = 3.0
# After this time a leader has detected an unresponsive follower.
SILENCE_SECONDS = 1.0
# Elections until a node of the wanted release has won one.
ELECTIONS_MAX = 20
# Until a write is acknowledged, on a busy machine.
WRITE_SECONDS = 60


class Upgrade:
    """Goes from the program that the nodes run to another one, back by one node, and on to the end."""

    def __init__(self, run: Run, program: str, note: Callable[[str], None]) -> None:
        self.run, self.note = run, note
        self.nodes: list[clusters.ChaosNode] = run.cluster.nodes
        self.before, self.after = self.nodes[0].program, program
        self.writer = client.Client(run.seed, len(run.clients) + 1, run.cluster, {}, run.history, run.over)
        self.writes = 0

    def go_through(self) -> None:
        first, second, *others = self.nodes
        self.replace(first, self.after)
        self.replace(second, self.after)
        self.led_by(self.after)
        self.led_by(self.before)
        self.replace(second, self.before)
        self.led_by(self.after)
        self.replace(second, self.after)
        for node in others:
            self.replace(node, self.after)
        self.led_by(self.after)

    def release_of(self, node: clusters.ChaosNode) -> str:
        return "the new release" if node.program == self.after else "the old release"

    def replace(self, node: clusters.ChaosNode, program: str) -> None:
        node.terminate()
        node.program = program
        self.start(node)
        self.note(f"{node.id} runs {self.release_of(node)}")
        self.check_writes()

    def start(self, node: clusters.ChaosNode) -> None:
        """The next one is stopped when this one is ready, as docs/operate.md has it."""
        node.start()
        self.run.wait(WRITE_SECONDS, f"{node.id} is ready", node.is_ready)

    def check_writes(self) -> None:
        """Checks that writes are acknowledged, immediately and for a while, and that no node has exited on its own."""
        self.write()
        time.sleep(SECONDS_BETWEEN)
        self.write()
        self.run.note_exits()

    def write(self) -> None:
        """A topic of its own, which is read at the end of the run like all others."""
        name, begun = f"upgrade{self.writes}", time.monotonic()
        self.writes += 1
        self.run.history.topics.append(name)
        self.run.wait(WRITE_SECONDS, f"{name} is created", lambda: self.writer.ask(name, "create", 1))
        took = time.monotonic() - begun
        self.run.slowest = max(self.run.slowest, took)

    def led_by(self, program: str) -> None:
        """Stops leaders until a node running this program leads, and checks that the quorum keeps working. Other
        candidates are paused meanwhile, so that leadership does not rotate among them."""
        for _ in range(ELECTIONS_MAX):
            leader = self.run.wait(WRITE_SECONDS, "somebody leads", self.run.cluster.leader)
            if leader.program == program:
                self.note(f"{leader.id} leads, which runs {self.release_of(leader)}")
                return self.check_writes()
            others = [node for node in self.nodes if node is not leader and node.program != program]
            for node in others:
                node.pause()
            time.sleep(SILENCE_SECONDS)
            leader.terminate()
            for node in others:
                node.resume()
            self.start(leader)
        raise SystemExit(f"no node that runs {program} is ever elected")
