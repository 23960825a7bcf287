"""A process that a test starts, signals and stops by its process id."""

import os
import re
import signal
import subprocess
import time
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from harness.progress import TIMEOUT_SECONDS, note, until

# A failure shows this much of the log, because CI keeps no files.
LOG_TAIL_LINES = 15


class Process:
    """Its log grows over its restarts. It has started when the log matches `start_pattern`."""

    def __init__(
        self,
        name: str,
        command: Sequence[str],
        log: str | Path,
        start_pattern: str = "",
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self.name, self.command, self.log = name, list(command), log
        self.start_pattern, self.environment = start_pattern, environment
        self.process: subprocess.Popen[bytes] | None = None
        self.paused = False
        # The position in the log at which the last start began.
        self.log_start = 0

    def start(self, wait: bool = True) -> None:
        self.log_start = os.path.getsize(self.log) if os.path.exists(self.log) else 0
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment
            )
        self.paused = False
        if wait:
            self.wait_up()

    def output(self) -> str:
        """The log since the last start."""
        with open(self.log, errors="replace") as log:
            log.seek(self.log_start)
            return log.read()

    def find_in_log(self, pattern: str) -> re.Match[str] | None:
        return re.search(pattern, self.output())

    def wait_up(self) -> None:
        self.wait_line(self.start_pattern)

    def wait_line(self, pattern: str, seconds: float = TIMEOUT_SECONDS) -> None:
        """Waits for a line that this start of the process has written."""
        self.check_alive()
        until(f"{self.name} says {pattern}", lambda: self.find_in_log(pattern) or self.check_alive(), seconds)

    def is_started(self) -> bool:
        """Whether the test has started it and not stopped it."""
        return self.process is not None

    def exit_status(self) -> int | None:
        """The status of a process that has exited without being stopped by the test."""
        return None if self.process is None else self.process.poll()

    def check_alive(self) -> None:
        status = self.popen().poll()
        if status is not None:
            last_lines = "\n".join(self.output().splitlines()[-LOG_TAIL_LINES:])
            raise SystemExit(f"{self.name} ended by itself with status {status}, see {self.log}:\n{last_lines}")

    def popen(self) -> subprocess.Popen[bytes]:
        assert self.process is not None, f"{self.name} is not started"
        return self.process

    def pause(self) -> None:
        self.check_alive()
        self.paused = True
        self.popen().send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.popen().send_signal(signal.SIGCONT)
        self.paused = False

    def stop(self, seconds: float = TIMEOUT_SECONDS) -> int:
        """Sends SIGTERM, and returns the exit status."""
        self.popen().terminate()
        try:
            status = self.popen().wait(seconds)
        except subprocess.TimeoutExpired:
            raise SystemExit(f"{self.name} does not end in {seconds} s after SIGTERM") from None
        self.process = None
        return status

    def terminate(self, seconds: float = TIMEOUT_SECONDS) -> int:
        """Stops a process that must be alive, and notes how long that took."""
        self.check_alive()
        begin = time.monotonic()
        status = self.stop(seconds)
        note(f"{self.name} ended {time.monotonic() - begin:.2f} s after SIGTERM")
        return status

    def kill(self) -> None:
        """Sends SIGKILL to a process that must be alive."""
        self.check_alive()
        self.ensure_stopped()

    def ensure_stopped(self) -> None:
        """Sends SIGKILL if the process is alive."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process = None


def start_together(processes: Collection[Process]) -> None:
    """Starts all before it waits for any, because a node can need the others to finish its start."""
    for process in processes:
        process.start(wait=False)
    for process in processes:
        process.wait_up()
