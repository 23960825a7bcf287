"""Three controllers on free ports of this host, with their data in a temporary folder."""

import json
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from http.client import HTTPException
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from urllib.request import ProxyHandler, build_opener

from kafka_frames import HOST, KafkaError

NODE_IDS = (3001, 3002, 3003)
SESSION_SECONDS = 3
TIMEOUT_SECONDS = 30
RETRY_SECONDS = 0.02
HTTP = build_opener(ProxyHandler({}))


@dataclass
class Controller:
    """One process of YAKt."""

    id: int
    kafka_port: int
    url: str
    log: Path
    process: subprocess.Popen[bytes]

    def get(self, path: str) -> Any:
        with HTTP.open(self.url + path, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response)


@dataclass
class Quorum:
    """The controllers that have not been killed."""

    controllers: list[Controller]

    def at_leader[Result](self, request: Callable[[Controller], Result]) -> Result:
        """Sends a request to the active controller, and repeats it during an election."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            for controller in self.controllers:
                if controller.process.poll() is not None and controller in self.controllers:
                    raise SystemExit(f"Controller {controller.id} has ended:\n{controller.log.read_text()}")
            try:
                leader_id = self.controllers[0].get("/get_node_info?consistent=true")["leader"]
                return request({it.id: it for it in self.controllers}[leader_id])
            except (OSError, HTTPException, KafkaError, KeyError) as error:
                if time.monotonic() > deadline:
                    raise SystemExit(f"A request has failed for {TIMEOUT_SECONDS} s: {error}") from None
            time.sleep(RETRY_SECONDS)

    def leader(self) -> Controller:
        return self.at_leader(lambda leader: leader)

    def kill(self, controller: Controller) -> None:
        self.controllers = [it for it in self.controllers if it is not controller]
        controller.process.kill()
        controller.process.wait()


def free_ports(count: int) -> list[int]:
    with ExitStack() as sockets:
        return [sockets.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


@contextmanager
def start_quorum(yakt: str) -> Iterator[Quorum]:
    """Leaving the context kills the processes, and removes their files."""
    cluster_id = subprocess.check_output([yakt, "random-uuid"], text=True).strip()
    ports = free_ports(2 * len(NODE_IDS))
    kafka_ports = {node_id: ports.pop() for node_id in NODE_IDS}
    with TemporaryDirectory(prefix="yakt-demo-") as folder, ExitStack() as processes:
        controllers = []
        for node_id, kafka_port in kafka_ports.items():
            url = f"http://{HOST}:{ports.pop()}"
            settings = {
                "process.roles": "controller",
                "node.id": node_id,
                "controller.quorum.voters": ",".join(f"{it}@{HOST}:{port}" for it, port in kafka_ports.items()),
                "controller.listener.names": "CONTROLLER",
                "listeners": f"CONTROLLER://{HOST}:{kafka_port}",
                "log.dirs": f"data-{node_id}",
                "yakt.http.listeners": url,
                "broker.session.timeout.ms": SESSION_SECONDS * 1000,
            }
            file, log = Path(folder, f"{node_id}.properties"), Path(folder, f"{node_id}.log")
            file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
            command = [yakt, "run", file.name, "--cluster-id", cluster_id]
            with log.open("w") as output:
                # Variables such as KAFKA_NODE_ID would override the file.
                process = subprocess.Popen(command, cwd=folder, env={}, stdout=output, stderr=output)
            processes.callback(process.wait)
            processes.callback(process.kill)
            controllers.append(Controller(node_id, kafka_port, url, log, process))
        yield Quorum(controllers)
