"""Tests a rolling upgrade of a quorum under client load. Run by `scripts/suites/upgrade`."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TYPE_CHECKING

import client
import cluster as clusters
import downgrade
import upgrade_state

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
    """Goes from the program that the nodes run to another one, back by one node, on to the end, and all the way back."""

    def __init__(self, run: Run, program: str, note: Callable[[str], None]) -> None:
        self.run, self.note = run, note
        self.nodes: list[clusters.ChaosNode] = run.cluster.nodes
        self.before, self.after = self.nodes[0].program, program
        self.writer = client.Client(run.seed, len(run.clients) + 1, run.cluster, {}, run.history, run.over)
        self.writes = 0
        # The move needs brokers that copy no records, and would not begin beside stock brokers.
        self.state = None if run.brokers else upgrade_state.StoredState(run, self.before, self.after)

    def go_through(self) -> None:
        first, second, third = self.nodes
        if self.state:
            self.state.store()
        self.replace(first, self.after)
        self.replace(second, self.after)
        self.led_by(self.after)
        self.replace_disk(third)
        self.led_by(self.before)
        self.replace_disk(first)
        self.replace(second, self.before)
        self.led_by(self.after)
        self.replace(second, self.after)
        self.downgrade_stopped_node(second, third)
        self.replace(second, self.after)
        self.led_by(self.after)
        if self.state:
            self.state.restore_old_backup()
        if downgrade.is_promised(self.before):
            downgrade.follow_manual(self)
        else:
            self.check_no_return(first)
        if self.state:
            self.note(f"the protection, the demotion and the move held in {self.state.checks} checks")

    def downgrade_stopped_node(self, node: clusters.ChaosNode, last_node: clusters.ChaosNode) -> None:
        """The last node is upgraded while an upgraded one is stopped, which then returns with the old release."""
        node.terminate()
        self.replace(last_node, self.after)
        node.program = self.before
        self.start(node)
        self.note(f"{node.id} has returned with the old release")
        self.led_by(self.before)

    def check_no_return(self, node: clusters.ChaosNode) -> None:
        """After the upgrade, the old release refuses the directory and leaves it usable."""
        node.terminate()
        node.program = self.before
        node.start()
        self.run.wait(WRITE_SECONDS, "the old release refuses to start", node.exit_status)
        node.process = None
        if not node.find_in_log("start the release that wrote it, or a newer one"):
            raise SystemExit(f"the old release has not said why it does not start, see {node.log}")
        self.note(f"{node.id} cannot go back to the old release")
        node.program = self.after
        self.start(node)
        self.check_writes()

    def release_of(self, node: clusters.ChaosNode) -> str:
        return "the new release" if node.program == self.after else "the old release"

    def replace(self, node: clusters.ChaosNode, program: str) -> None:
        node.terminate()
        node.program = program
        self.start(node)
        self.note(f"{node.id} runs {self.release_of(node)}")
        self.check_writes()

    def replace_disk(self, node: clusters.ChaosNode) -> None:
        """A leader of the other release adds the node again."""
        node.kill()
        node.wipe()
        self.start(node)
        self.run.wait(WRITE_SECONDS, f"{node.id} votes again", self.run.cluster.all_are_voters)
        self.note(f"{node.id} has a new disk, and runs {self.release_of(node)}")
        self.check_writes()

    def start(self, node: clusters.ChaosNode) -> None:
        """The next one is stopped when this one is ready, as docs/upgrade.md has it."""
        node.start()
        self.run.wait(WRITE_SECONDS, f"{node.id} is ready", node.is_ready)

    def check_writes(self) -> None:
        """Checks that writes are acknowledged, immediately and for a while, and that no node has exited on its own."""
        self.write()
        time.sleep(SECONDS_BETWEEN)
        self.write()
        self.run.note_exits()
        if self.state:
            self.state.check()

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
