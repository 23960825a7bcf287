"""A YAKt process: its configuration file, its storage, its commands and its HTTP API."""

import json
import os
import subprocess
import time
import urllib.request
from collections.abc import Mapping, Sequence
from http.client import HTTPResponse
from pathlib import Path

from harness.process import Process

YAKT = os.environ.get("YAKT", "")
HTTP_SECONDS = 60


class Node(Process):
    """`yakt run` with these arguments. `http` is the host and port of its HTTP listener.

    `prefix` precedes the command, for example to enter a network namespace."""

    # The timeout of its HTTP requests.
    http_seconds: float = HTTP_SECONDS

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        log: str | Path,
        http: str = "",
        *,
        program: str = YAKT,
        prefix: Sequence[str] = (),
        environment: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(name, [*prefix, program, "run", *arguments], log, "is up", environment)
        self.arguments = arguments
        self.http = http
        self.program_index = len(prefix)

    @property
    def program(self) -> str:
        """The binary of the next start."""
        return self.command[self.program_index]

    @program.setter
    def program(self, path: str) -> None:
        self.command[self.program_index] = path

    def open(self, path: str, body: object = None, method: str | None = None) -> HTTPResponse:
        return open_http(self.http, path, body, method, self.http_seconds)

    def is_ready(self) -> bool:
        try:
            self.open("/readyz").close()
        except OSError:
            return False
        return True

    def wait_ready(self, seconds: float) -> bool:
        """Returns False if the node exits, or is not ready in time."""
        deadline = time.monotonic() + seconds
        while not self.is_ready():
            if self.exit_status() is not None or time.monotonic() >= deadline:
                return False
            time.sleep(0.05)
        return True


def operator_login(directory: str | Path) -> dict[str, str]:
    """The header with the token of the node or the observer that runs in this directory. Raises OSError if none does."""
    return {"Authorization": "Bearer " + Path(directory, "http-token").read_text().strip()}


def open_http(
    address: str,
    path: str,
    body: object = None,
    method: str | None = None,
    seconds: float = HTTP_SECONDS,
    *,
    headers: Mapping[str, str] | None = None,
) -> HTTPResponse:
    """Sends bytes as they are, and any other body as JSON. Raises HTTPError for an error status, else OSError."""
    request = urllib.request.Request(f"http://{address}{path}", headers=dict(headers or {}), method=method)
    if isinstance(body, bytes):
        request.data = body
    elif body is not None:
        request.data = json.dumps(body).encode()
        request.add_header("Content-Type", "application/json")
    return urllib.request.urlopen(request, timeout=seconds)


def write_properties(path: str, properties: Mapping[str, object]) -> str:
    """A key with the value None is left out. Returns the path."""
    with open(path, "w") as file:
        file.writelines(f"{key}={value}\n" for key, value in properties.items() if value is not None)
    return path


def run_yakt(*arguments: str, seconds: float = 60, cwd: str | None = None) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end; the caller checks the status."""
    return subprocess.run([YAKT, *arguments], check=False, capture_output=True, text=True, timeout=seconds, cwd=cwd)


def random_cluster_id() -> str:
    done = run_yakt("random-uuid")
    done.check_returncode()
    return done.stdout.strip()


def format_storage(
    config: str, cluster_id: str, *options: str, tool: Sequence[str] = (YAKT,), environment: Mapping[str, str] | None = None
) -> None:
    """Formats the directories of this configuration file, with YAKt or with Kafka's storage tool."""
    command = [*tool, "format", "-t", cluster_id, "-c", config, *options]
    done = subprocess.run(command, check=False, capture_output=True, text=True, env=environment)
    if done.returncode != 0:
        raise SystemExit(f"cannot format: {done.stdout}{done.stderr}")
