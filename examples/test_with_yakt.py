"""A pytest fixture that gives each test a cluster of its own, and two tests that use it. It needs `yakt` in PATH.

usage: python3 -m pytest test_with_yakt.py
"""

import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

TIMEOUT_SECONDS = 30


@dataclass
class Cluster:
    bootstrap_servers: str
    url: str

    def request(self, path: str, body: object = None) -> Any:
        """The response to a GET, or to a POST if there is a body."""
        data = None if body is None else json.dumps(body).encode()
        with urlopen(self.url + path, data, TIMEOUT_SECONDS) as response:
            return json.load(response)

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            try:
                self.request("/readyz")
                return
            except HTTPError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.01)

    def register_stand_in(self, broker_id: int) -> None:
        host, port = self.bootstrap_servers.split(":")
        fields = {"brokerId": broker_id, "brokerHost": host, "brokerPort": port}
        self.request("/register_broker", {"name": "RegisterBrokerRecord", "fields": fields})


def read_address(process: subprocess.Popen[str], label: str) -> str:
    """The address in the line of standard output that begins with this label."""
    for line in process.stdout or []:
        if line.startswith(f"  {label} "):
            return line.split()[1]
    raise RuntimeError("yakt has ended before it was up. Its standard error has the cause.")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """One controller on free ports, with one stand-in broker."""
    command = ["yakt", "run", "--override", f"log.dirs={tmp_path / 'yakt'}"]
    command += ["--override", "listeners=CONTROLLER://127.0.0.1:0"]
    command += ["--override", "yakt.http.listeners=http://127.0.0.1:0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            cluster = Cluster(read_address(process, "Kafka"), "http://" + read_address(process, "HTTP"))
            cluster.wait_until_ready()
            cluster.register_stand_in(1)
            yield cluster
        finally:
            process.kill()


def test_admin_client_creates_a_topic(cluster: Cluster) -> None:
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    admin.create_topics([NewTopic("orders", 3, 1)])["orders"].result(TIMEOUT_SECONDS)
    assert len(cluster.request("/v1/topics/orders")["partitions"]) == 3


def test_admin_client_finds_a_prepared_topic(cluster: Cluster) -> None:
    cluster.request("/v1/topics", {"name": "payments", "partitions": 2})
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    topics = admin.list_topics(timeout=TIMEOUT_SECONDS).topics
    assert {name: len(topic.partitions) for name, topic in topics.items()} == {"payments": 2}
