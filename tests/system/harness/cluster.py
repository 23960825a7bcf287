"""The base of the clusters of the tests: controllers and brokers by node id, with their files in one folder."""

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from harness import ports
from harness.node import HTTP_SECONDS, Node, open_http, write_properties
from harness.process import Process


class Cluster:
    """As a context manager it kills its processes at the end."""

    def __init__(self, folder: str | Path, cluster_id: str, controller_addresses: dict[int, str]) -> None:
        self.folder, self.id = str(folder), cluster_id
        # Host and port of the controller listeners and of the HTTP listeners.
        self.controller_addresses = controller_addresses
        self.http: dict[int, str] = {}
        self.controllers: dict[int, Process] = {}
        self.brokers: dict[int, Process] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill_all()

    def kill_all(self) -> None:
        for process in [*self.brokers.values(), *self.controllers.values()]:
            process.ensure_stopped()

    @staticmethod
    def running(processes: Mapping[int, Process]) -> list[int]:
        """The ids of those that are started and not paused."""
        return [id for id, process in processes.items() if process.is_started() and not process.paused]

    def disk(self, id: int | str) -> str:
        """The data directory of a node."""
        return os.path.join(self.folder, str(id))

    def write(self, name: str, properties: Mapping[str, object]) -> str:
        """Writes a properties file, and returns its path."""
        return write_properties(os.path.join(self.folder, name + ".properties"), properties)

    def static_voters(self) -> str:
        return ",".join(f"{id}@{address}" for id, address in self.controller_addresses.items())

    def controller_properties(self, id: int) -> dict[str, object]:
        """The keys of a YAKt node with static voters. Its HTTP listener gets a free port, unless `http` has one."""
        if id not in self.http:
            self.http[id] = free_address()
        return {
            "process.roles": "controller",
            "node.id": id,
            "controller.quorum.voters": self.static_voters(),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"CONTROLLER://{self.controller_addresses[id]}",
            "log.dirs": self.disk(id),
            "yakt.http.listeners": f"http://{self.http[id]}",
        }

    def new_node(self, name: object, *arguments: str, http: str = "") -> Node:
        """A YAKt process with these arguments of `yakt run`; it is not started."""
        return Node(str(name), arguments, os.path.join(self.folder, f"{name}.log"), http)

    def declare_controller(self, id: int, properties: Mapping[str, object]) -> Node:
        """Adds a YAKt node with these further keys, and does not start it. It formats an empty directory itself."""
        path = self.write(str(id), {**self.controller_properties(id), **properties})
        node = self.controllers[id] = self.new_node(id, path, "--cluster-id", self.id, http=self.http[id])
        return node

    def http_text(
        self, id: int, path: str, body: object = None, method: str | None = None, seconds: float = HTTP_SECONDS
    ) -> str:
        """The response of a YAKt node to an HTTP request."""
        with open_http(self.http[id], path, body, method, seconds) as response:
            return response.read().decode()

    def http_json(
        self, id: int, path: str, body: object = None, method: str | None = None, seconds: float = HTTP_SECONDS
    ) -> Any:
        return json.loads(self.http_text(id, path, body, method, seconds))


def free_address() -> str:
    return f"127.0.0.1:{ports.take()}"
