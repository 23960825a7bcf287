"""Measures the memory, disk space, open files and threads of a controller, and compares them with the limits."""

import os
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

MB = 1_000_000
HISTORY_BYTES_DEFAULT = 1 << 30
# The limits of "Sizing" in docs/install.md.
MEMORY_MB_MAX = 256
OPEN_FILES_MAX = 200
THREADS_MAX = 40 + (os.cpu_count() or 1)


class Usage(NamedTuple):
    memory_mb: int
    disk_mb: int
    open_files: int
    threads: int


def measure(pid: int, directory: str) -> Usage:
    """Raises OSError or KeyError if the process has ended."""
    process = Path(f"/proc/{pid}")
    status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
    memory_mb = int(status["VmRSS"].split()[0]) * 1024 // MB
    return Usage(memory_mb, disk_mb(directory), len(os.listdir(process / "fd")), int(status["Threads"]))


def disk_mb(directory: str, *excluded_patterns: str) -> int:
    command = ["du", "-sk", *(f"--exclude={it}" for it in excluded_patterns), directory]
    # It complains of files that are deleted while it counts.
    output = subprocess.run(command, check=False, capture_output=True, text=True).stdout
    return int(output.split()[0]) * 1024 // MB


def highest(usages: Iterable[Usage]) -> Usage:
    return Usage(*map(max, zip(*usages, strict=True)))


def exceeded_limits(most: Usage, history_bytes: int) -> list[str]:
    """A sentence for each limit that is exceeded. `history_bytes` is `yakt.history.retention.bytes`."""
    disk_mb_max = float("inf") if history_bytes < 0 else (2.5 * history_bytes + 128 * MB) // MB
    found = zip(Usage._fields, most, (MEMORY_MB_MAX, disk_mb_max, OPEN_FILES_MAX, THREADS_MAX), strict=True)
    return [f"{name} reached {value}; the limit is {limit}" for name, value, limit in found if value > limit]
