"""Runs examples/mirror.py during a chaos run, and compares its copy with `yakt dump`."""

import sys
from pathlib import Path

from cluster import ChaosNode

from harness import mirrored_state
from harness.mirrored_state import State
from harness.node import run_yakt
from harness.process import Process

PROGRAM = Path(__file__).resolve().parents[3] / "examples/mirror.py"


class Mirror(Process):
    """The example program. It begins at the first of these nodes."""

    def __init__(self, name: str, directory: str, nodes: list[ChaosNode]) -> None:
        self.copy = Path(directory, f"{name}.json")
        command = [sys.executable, str(PROGRAM), str(self.copy), *(f"http://{node.http}" for node in nodes)]
        super().__init__(name, command, Path(directory, f"{name}.log"))

    def state(self) -> State:
        """The compared fields of its copy."""
        self.check_alive()
        return mirrored_state.state_of_copy(self.copy)


def dumped_state(node: ChaosNode) -> State:
    """The same from `yakt dump`. Raises OSError if the command fails."""
    # From a controller listener, the command goes on to the leader's first one. In a secured run that admits only nodes,
    # and in a run with host names only nodes can resolve its address.
    is_reachable = node.listener == "CONTROLLER" and node.kafka.startswith(f"{node.advertised_host}:")
    done = run_yakt("dump", node.kafka if is_reachable else f"http://{node.http}")
    if done.returncode != 0:
        raise OSError(done.stderr)
    return mirrored_state.state_of_dump(done.stdout)


def differences(mirror: Mirror, dumped: State) -> list[str]:
    return mirrored_state.differences(mirror.name, mirror.state(), dumped)
