"""The cluster of outages.py, and what its operator and its clients can do.

Each broker has two small data disks. It replicates at PLAINTEXT, and has three more listeners: SSL, which the
controllers use, SHARED with the address of a load balancer, and LOCAL at localhost.
"""

import itertools
import json
import os
import re
import shutil
import struct
import subprocess
import time
from collections import defaultdict
from pathlib import Path

import hosts
from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import NewTopic

from harness import clients, frames, network, topic_requests
from harness.certificates import Authority
from harness.cluster import free_address
from harness.node import run_yakt
from harness.progress import note, until
from harness.remedies import find_remedy, printed_command
from harness.stock import NEWEST, StockCluster, format_node, older_version

BROKERS = (1, 2, 3)
SETTINGS = {"replica.lag.time.max.ms": 10_000, "leader.imbalance.check.interval.seconds": 2}
SETTINGS |= {"auto.create.topics.enable": "false", "log.segment.delete.delay.ms": 0}
# Any throttle lets one request pass in each window of 11 s.
SETTINGS |= {"replica.fetch.max.bytes": 100_000}
# No periodic check falls into the case that waits for one.
SETTINGS |= {"unclean.leader.election.interval.ms": 7_200_000}
# The first consumer creates this topic, while broker 1 is the only one.
SETTINGS |= {"offsets.topic.replication.factor": 1}
WAIT_SECONDS = 120
RECORDS_PER_PARTITION = 100
TLS_PORT = 9094
ALTER_PARTITION_REASSIGNMENTS = 45
AUTHORITY_CONFIG = """[ca]
default_ca=own
[own]
database=index
new_certs_dir=.
rand_serial=yes
unique_subject=no
default_md=sha256
policy=names
[names]
commonName=supplied
"""


def host_of(broker: int) -> str:
    return network.address(hosts.broker_host(broker))


class Site:
    def __init__(self, cluster: StockCluster, release: str) -> None:
        self.cluster, self.version = cluster, None if release == NEWEST else older_version(release)
        self.authority = Authority(cluster.disk("tls"))
        self.partition_counts: dict[str, int] = {}
        self.acknowledged: dict[str, set[int]] = defaultdict(set)
        self.numbers = itertools.count()
        # The status reports some events for ten minutes, which is longer than the next case takes.
        self.past_problem: str | None = None
        hosts.move_to_hosts(cluster)
        login = {"security.protocol": "SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": self.authority.file}
        cluster.add_controllers(release, yakt_moves_client_config=cluster.write("login", login), **SETTINGS)

    def add_brokers(self, *ids: int) -> None:
        for id in ids:
            for disk in self.disks(id):
                disk.mkdir()
                subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m", "none", disk], check=True)
            keys = {
                "listeners": f"PLAINTEXT://:{self.port(id)},SSL://:{TLS_PORT},SHARED://:9095,LOCAL://localhost:9096",
                "advertised.listeners": self.listeners(id),
                "listener.security.protocol.map": "SSL:SSL,"
                + ",".join(f"{name}:PLAINTEXT" for name in ("CONTROLLER", "PLAINTEXT", "SHARED", "LOCAL")),
                "ssl.keystore.type": "PEM",
                "ssl.keystore.location": self.issue_certificate(id),
                "log.dirs": ",".join(f"{disk}/kafka" for disk in self.disks(id)),
                "metadata.log.dir": self.cluster.disk(id),
            }
            self.cluster.add_broker(id, wait=False, version=self.version, **keys, **SETTINGS)
        self.cluster.await_brokers()

    def port(self, id: int) -> str:
        return self.cluster.broker_addresses[id].rpartition(":")[2]

    def listeners(self, id: int, on_loopback: tuple[str, ...] = (), host: str | None = None) -> str:
        addresses = {"PLAINTEXT": (host or host_of(id), self.port(id)), "SSL": (host or host_of(id), TLS_PORT)}
        addresses |= {"SHARED": (host_of(1), 9095), "LOCAL": ("localhost", 9096)}
        return ",".join(f"{name}://{'localhost' if name in on_loopback else host}:{port}" for name, (host, port) in addresses.items())

    def advertise(self, id: int, *on_loopback: str, host: str | None = None) -> None:
        self.set_key(id, "advertised.listeners", self.listeners(id, on_loopback, host))

    def set_key(self, id: int, key: str, value: str) -> None:
        """Changes the file of a broker or a controller."""
        with open(f"{self.cluster.folder}/{id}.properties", "a") as file:
            file.write(f"{key}={value}\n")

    def move_controller(self, id: int) -> None:
        """Restarts it on another port."""
        cluster = self.cluster
        cluster.controllers[id].terminate()
        address = cluster.controller_addresses[id] = free_address().replace("127.0.0.1", hosts.CONTROLLER_ADDRESS)
        cluster.at_controllers = ",".join(cluster.controller_addresses.values())
        self.set_key(id, "listeners", f"CONTROLLER://{address}")
        self.set_key(id, "controller.quorum.bootstrap.servers", cluster.at_controllers)
        cluster.controllers[id].start()
        self.await_status(f"controller {id} has moved", lambda _: address in self.yakt("status").stdout)

    def issue_certificate(self, id: int, seconds: int = 86_400) -> str:
        """Writes the key store of a broker. Only `openssl ca` takes the end of a certificate in seconds."""
        store, folder = self.authority.sign(str(id), f"/CN={id}", f"subjectAltName=IP:{host_of(id)}"), Path(self.authority.folder)
        (folder / "config").write_text(AUTHORITY_CONFIG)
        (folder / "index").touch()
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        command = f"openssl ca -batch -notext -config config -cert ca.crt -keyfile ca.key -in {id}.csr -extfile {id}.ext -enddate {end}"
        certificate = subprocess.run(command.split(), cwd=folder, check=True, capture_output=True, text=True).stdout
        Path(store).write_text((folder / f"{id}.key").read_text() + certificate)
        return store

    def disks(self, id: int) -> list[Path]:
        return [Path(self.cluster.disk(f"{id}-{name}")) for name in "ab"]

    def replace_disks(self, id: int) -> None:
        for folder in [self.cluster.disk(id), *(disk / "kafka" for disk in self.disks(id))]:
            shutil.rmtree(folder)
        format_node(self.cluster.brokers[id].command[-1], self.cluster.id, os.environ)

    def start(self, *ids: int) -> None:
        for id in ids:
            self.cluster.brokers[id].start(wait=False)
        self.cluster.await_brokers()

    def restart(self, *ids: int) -> None:
        for id in ids:
            self.cluster.brokers[id].terminate()
        self.start(*ids)

    def yakt(self, *words: object) -> subprocess.CompletedProcess[str]:
        return run_yakt(*map(str, words), "--bootstrap-controller", self.cluster.at_controllers, seconds=WAIT_SECONDS)

    def status(self) -> dict:
        return json.loads(self.yakt("status", "--json").stdout)

    def problems(self) -> set[str]:
        return {problem["name"] for problem in self.status()["problems"]}

    def await_status(self, what: str, condition) -> str:
        """Waits until the condition holds for the JSON of the status. Prints and returns its text."""
        try:
            until(what, lambda: condition(self.status()), WAIT_SECONDS, pause=1)
        finally:
            text = self.yakt("status").stdout
            note(f"{what}; {len(text.split())} words:\n{text}")
        return text

    def has_problem(self, status: dict) -> bool:
        return any(problem["name"] != self.past_problem for problem in status["problems"])

    def await_healthy(self) -> None:
        self.await_status("the status has no problem and no note", lambda it: not self.has_problem(it) and "notes" not in it)

    def await_note(self, text: str) -> None:
        self.await_status(f"the note '{text}'", lambda it: not self.has_problem(it) and text in str(it.get("notes")))

    def await_wait(self, topic: str, pattern: str) -> None:
        """Waits until the status, the plan and the log all say that partitions wait for this."""

        def says_so(text: str) -> bool:
            return bool(re.search(f"waits? {pattern}", text))

        self.await_status(f"partitions wait {pattern}", lambda it: says_so(it["causes"].get("offline_partitions", "")))
        plan = self.yakt("elect", "--topic", topic).stdout
        note(plan)
        assert says_so(plan)
        assert says_so(Path(self.cluster.controllers[self.cluster.wait_for_leader()].log).read_text())

    def await_remedy(self, action: str, targets: list[int]) -> dict:
        """Waits until this is the first step."""
        remedy = {}

        def is_first(status: dict) -> bool:
            remedy.update(find_remedy(json.dumps({"remedies": status["remedies"][:1]}), action, targets) or {})
            return bool(remedy)

        self.await_status(f"the first step is {action}", is_first)
        return remedy

    def can_stop(self, remedy: dict, **placeholders: object) -> bool:
        done = self.yakt(*printed_command(remedy, **placeholders).split()[1:])
        note(done.stdout)
        assert done.returncode in (0, 2), done.stderr
        return done.returncode == 0

    def measure_disks(self) -> str:
        """Asks a follower for /v1/disks, as the console does."""
        return self.ask_follower("/v1/disks")

    def post_record(self, path: str, record: str, **fields: object) -> dict:
        return json.loads(self.ask_follower(path, "-d", json.dumps({"name": record, "fields": fields})))

    def ask_follower(self, path: str, *options: str) -> str:
        follower = next(id for id in self.cluster.controllers if id != self.cluster.leader())
        command = ["curl", "--fail-with-body", "-sS", "--noproxy", "*", *options, f"http://{self.cluster.http[follower]}{path}"]
        return subprocess.check_output([*hosts.command_prefix(hosts.CONTROLLER_HOST), *command], text=True)

    def connect_to_leader(self) -> frames.Connection:
        return frames.Connection(self.cluster.controller_addresses[self.cluster.wait_for_leader()])

    def set_throttle(self, broker: int, rate: str | None) -> None:
        rates = {f"{side}.replication.throttled.rate": rate for side in ("leader", "follower")}
        assert topic_requests.alter_configs(self.connect_to_leader(), topic_requests.BROKER, str(broker), rates) == 0

    def reassign(self, topic: str, replicas: list[int]) -> None:
        partition = struct.pack(">i", 0) + frames.array([struct.pack(">i", id) for id in replicas]) + frames.TAGS
        topics = frames.array([frames.text(topic) + frames.array([partition]) + frames.TAGS])
        answer = self.connect_to_leader().call(ALTER_PARTITION_REASSIGNMENTS, 0, struct.pack(">i", 10_000) + topics + frames.TAGS)
        assert answer.take("ih")[1] == 0

    def servers(self) -> str:
        return ",".join(self.cluster.broker_addresses[id] for id in self.cluster.running(self.cluster.brokers))

    def create(self, topic: str, assignment: list[list[int]], **config: object) -> None:
        """Creates a topic with some records."""
        count = self.partition_counts[topic] = len(assignment)
        clients.create(self.servers(), NewTopic(topic, count, replica_assignment=assignment, config=clients.dotted(config)), count)
        assert self.write(topic)

    def await_leader(self, topic: str, broker: int) -> None:
        client = clients.admin(self.servers())
        until(f"broker {broker} leads", lambda: broker in clients.leaders(client, topic).values(), WAIT_SECONDS, pause=1)

    def write(self, topic: str, size: int = 0, seconds: int = 60, over_tls: bool = False) -> bool:
        """Writes to each partition with acks=all, and returns whether all records are acknowledged."""
        keys = {"bootstrap.servers": self.servers(), "message.timeout.ms": seconds * 1000, "batch.size": 100_000}
        if over_tls:
            keys |= {"bootstrap.servers": f"{host_of(1)}:{TLS_PORT}", "security.protocol": "SSL", "ssl.ca.location": self.authority.file}
        producer, records = Producer(keys | clients.QUIET), self.acknowledged[topic]
        goal = len(records) + RECORDS_PER_PARTITION * self.partition_counts[topic]

        def note_delivery(error: KafkaError | None, message: Message) -> None:
            if error is None:
                records.add(int(message.value()))

        for partition in [*range(self.partition_counts[topic])] * RECORDS_PER_PARTITION:
            producer.produce(topic, str(next(self.numbers)).ljust(size), partition=partition, on_delivery=note_delivery)
        producer.flush(seconds + 5)
        return len(records) == goal

    def count_and_delete(self) -> tuple[int, int]:
        """Writes to each topic once more. Returns the numbers of lost and of acknowledged records."""
        lost = total = 0
        for topic in list(self.acknowledged):
            assert self.write(topic, over_tls=True)
            stored = clients.read_all(self.servers(), topic, **{"enable.auto.commit": False}).values()
            records = self.acknowledged.pop(topic)
            lost, total = lost + len(records - set(map(int, itertools.chain(*stored)))), total + len(records)
            clients.delete_topic(self.servers(), topic)
        return lost, total
