"""Follows the log of a process in a soak run: finds forbidden lines, counts elections, and limits the size of the file."""

import os
import re
import shutil

from harness.process import Process

LOG_BYTES_MAX = 16_000_000
ELECTED = re.compile("this node leads the quorum")


class LogFollower:
    """A full log is copied to NAME.log.1 and emptied. A line that is written between these two steps is lost."""

    def __init__(self, process: Process, forbidden: re.Pattern[str], bytes_max: int = LOG_BYTES_MAX) -> None:
        self.process, self.forbidden, self.bytes_max = process, forbidden, bytes_max
        self.position = self.elections = 0
        self.problem: str | None = None

    def read_new_lines(self) -> None:
        path = self.process.log
        if not os.path.exists(path):
            return
        with open(path, "rb") as log:
            log.seek(self.position)
            for raw in log:
                if not raw.endswith(b"\n"):
                    break
                self.position += len(raw)
                line = raw.decode(errors="replace")
                self.elections += bool(ELECTED.search(line))
                if self.problem is None and self.forbidden.search(line):
                    self.problem = f"{self.process.name} logged: {line.strip()}"
        if self.position > self.bytes_max:
            shutil.copyfile(path, f"{path}.1")
            os.truncate(path, 0)
            self.position = self.process.log_start = 0
