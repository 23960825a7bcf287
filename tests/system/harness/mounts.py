"""Replaces files of the system for the tests, within their own mount namespace."""

import subprocess
from pathlib import Path


def mount_file(source: str | Path, target: str) -> None:
    """Mounts `source` in the place of `target`."""
    # In a container the target is often a mount of a file that the host has replaced. Nothing can be mounted on that.
    while subprocess.run(["umount", target], check=False, capture_output=True).returncode == 0:
        pass
    subprocess.run(["mount", "--bind", source, target], check=True)
