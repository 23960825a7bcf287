"""Measures for how long the machine of a chaos run has stalled, because its real disk or its processors were busy."""

import os
import threading
import time

PAUSE_SECONDS = 0.1
# A pause and a sync take at most this long on a machine that keeps up.
CYCLE_SECONDS = 0.15


class HostStalls(threading.Thread):
    """Syncs a file beside those of the nodes again and again. No injected fault affects that."""

    def __init__(self, directory: str) -> None:
        super().__init__(daemon=True)
        self.path = os.path.join(directory, "stalls")
        # When the present cycle began, and the sum before it. They are replaced together.
        self.state = (time.monotonic(), 0.0)

    def seconds(self) -> float:
        """The sum so far, with a stall that has not ended yet."""
        begun, before = self.state
        return before + max(0.0, time.monotonic() - begun - CYCLE_SECONDS)

    def run(self) -> None:
        with open(self.path, "wb", buffering=0) as file:
            while True:
                time.sleep(PAUSE_SECONDS)
                file.write(b".")
                os.fsync(file.fileno())
                self.state = (time.monotonic(), self.seconds())
