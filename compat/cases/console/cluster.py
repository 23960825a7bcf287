"""Three controllers, three brokers that are only registered, and one that sends heartbeats: no JVM."""

import json
import os
import struct
import sys
import time
import urllib.error
from collections.abc import Callable
from functools import partial
from itertools import batched
from pathlib import Path
from typing import Self

from broker import listen
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from harness import frames
from harness.cluster import Cluster, free_address
from harness.process import Process

compat = Path(os.environ["COMPAT"])
TIMEOUT_S = 60
CONTROLLERS = (3001, 3002, 3003)
ALTER_CLIENT_QUOTAS = 49
#: A request may create this many partitions, and some more.
PARTITIONS_PER_REQUEST = 5_000
ACLS_PER_REQUEST = 5_000
#: The address of each screen of a filled cluster.
SCREENS = {
    "overview": "",
    "topics": "topics",
    "topic": "topics/orders",
    "topic-settings": "topics/orders?tab=settings",
    "deleted": "topics/gone",
    "partitions": "partitions",
    "brokers": "brokers",
    "broker": "brokers/101",
    "moves": "moves",
    "plan": "moves/plan?decommission=103",
    "controllers": "controllers",
    "acls": "access",
    "users": "access?view=users",
    "quotas": "access?view=quotas",
    "policy": "policy",
    "changes": "changes",
    "change": "changes/0",
    "difference": "difference",
}


class ConsoleCluster(Cluster):
    """A running cluster in a folder."""

    def __init__(self, folder: Path, controllers: tuple[int, ...] = CONTROLLERS, name: str = "staging") -> None:
        super().__init__(folder, "Y29uc29sZS1vZi10ZXN0cw", {node: free_address() for node in controllers})
        self.name = name
        self.proxy = ""
        self.incarnations: dict[int, str] = {}
        self.clients: dict[str, AdminClient] = {}
        self.client_login: dict[str, str] = {}

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.kill_all()
            raise
        return self

    def root(self) -> str:
        """The address of the console."""
        return f"http://{self.http[CONTROLLERS[0]]}/"

    def shared_properties(self) -> dict[str, object]:
        return {
            "yakt.cluster.name": self.name,
            "broker.session.timeout.ms": 3000,
            # On a loaded machine, the default causes elections, during which a write over HTTP gets 503.
            "controller.quorum.election.timeout.ms": 3000,
            "auto.leader.rebalance.enable": "false",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin",
        }

    def start(self) -> None:
        for node in self.controller_addresses:
            self.declare_controller(node, self.shared_properties()).start(wait=False)
        self.wait(lambda: self.get("/v1/cluster")["controller"] is not None)

    def restart(self, node: int) -> None:
        self.controllers[node].start(wait=False)

    def kill(self, node: int) -> None:
        (self.controllers | self.brokers)[node].ensure_stopped()

    def request(self, path: str, body: object = None, method: str | None = None) -> str:
        return self.http_text(CONTROLLERS[0], path, body, method)

    def get(self, path: str, node: int = CONTROLLERS[0]) -> dict:
        return self.http_json(node, path)

    def wait(self, is_there: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                if is_there():
                    return
            except (OSError, urllib.error.URLError):
                pass
            if time.monotonic() > deadline:
                raise TimeoutError("the cluster does not come to this state")
            time.sleep(0.1)

    def post(self, path: str, record: str, **fields: object) -> dict:
        return json.loads(self.request(path, {"name": record, "fields": fields}))

    def register(self, broker: int, rack: str | None) -> None:
        """A broker without a process. It has a port of its own, so that the controller does not complete its ISRs."""
        self.proxy = self.proxy or listen(self.controller_addresses[CONTROLLERS[0]], {}, {})
        host, port = self.proxy.split(":")
        fields = {"brokerId": broker, "brokerHost": host, "brokerPort": int(port), "rackId": rack}
        self.incarnations[broker] = self.post("/register_broker", "RegisterBrokerRecord", **fields)["internalUUID"]

    def set_status(self, broker: int, status: str) -> None:
        fields = {"brokerId": self.incarnations[broker], "brokerStatus": status}
        self.post("/register_broker_change", "RegistrationChangeBrokerRecord", **fields)

    def start_live_broker(self, broker: int, file: dict[str, str] | None = None, sizes: dict[str, int] | None = None) -> None:
        """A process that sends heartbeats. With `file`, the broker reports these settings, and the `sizes` of topics."""
        address = self.controller_addresses[CONTROLLERS[0]]
        if file is not None:
            address = listen(address, file, sizes or {})
        leader = self.controller_addresses[self.get("/v1/cluster")["controller"]]
        command = [sys.executable, "-m", "harness.frames", "broker", "--controller", leader]
        command += ["--id", str(broker), "--advertise", address, "--directory", f"1{broker:031x}"]
        self.brokers[broker] = Process(f"broker-{broker}", command, f"{self.folder}/broker-{broker}.log")
        self.brokers[broker].start(wait=False)
        self.wait(lambda: any(it["id"] == broker and not it["fenced"] for it in self.get("/v1/brokers")["brokers"]))

    def admin(self, client_id: str) -> AdminClient:
        """A client lives as long as the answers that it waits for."""
        if client_id not in self.clients:
            options = {"bootstrap.servers": self.controller_addresses[CONTROLLERS[0]], "client.id": client_id, "log_level": 0}
            self.clients[client_id] = AdminClient(options | self.client_login)
        return self.clients[client_id]

    def create(self, names: list[str], assignment: list[list[int]], client_id: str = "terraform") -> None:
        topics = [NewTopic(name, num_partitions=len(assignment), replica_assignment=assignment) for name in names]
        self.settle(lambda: self.admin(client_id).create_topics(topics))

    def create_many(self, names: list[str], partitions: int, replicas: int) -> None:
        """Without a client library, which would read the metadata of all partitions again and again."""
        connection = frames.Connection(self.controller_addresses[CONTROLLERS[0]])
        shape = struct.pack(">ih", partitions, replicas) + frames.array([]) + frames.array([]) + frames.TAGS
        step = PARTITIONS_PER_REQUEST // partitions
        for first in range(0, len(names), step):
            topics = frames.array([frames.text(name) + shape for name in names[first : first + step]])
            connection.call(frames.CREATE_TOPICS, 7, topics + struct.pack(">i?", 60_000, False) + frames.TAGS)
        self.wait(lambda: self.get(f"/v1/topics/{names[-1]}?limit=1")["partition_count"] == partitions)

    def reassign(self, topic: str, partition: int, added: int) -> None:
        fields = {"partitionId": partition, "topicUUID": self.get(f"/v1/topics/{topic}")["id"]}
        self.post("/add_replica", "PartitionRecord", **fields, addingReplicas=[added])

    def decommission(self, broker: int) -> None:
        """Only brokers with heartbeats get replicas. The moves never end, since no broker copies anything."""
        self.request(f"/v1/brokers/{broker}/decommission?allow_fewer_racks=true&allow_unknown_disks=true&force=true", method="POST")

    def cancel_decommission(self, broker: int) -> None:
        self.request(f"/v1/brokers/{broker}/decommission", method="DELETE")
        self.wait(lambda: self.get("/v1/moves")["state"] == "idle")

    def delete(self, *names: str, client_id: str = "cleanup.py") -> None:
        self.settle(lambda: self.admin(client_id).delete_topics(list(names)))

    def settle(self, ask: Callable[[], dict]) -> None:
        """Asks again during an election, which a loaded machine can cause at any time."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            try:
                for answer in ask().values():
                    answer.result(TIMEOUT_S)
                return
            except KafkaException as error:
                is_known = error.args[0].code() == KafkaError.TOPIC_ALREADY_EXISTS
                if is_known or error.args[0].code() != KafkaError.NOT_CONTROLLER or time.monotonic() > deadline:
                    if not is_known:
                        raise
                    return
            time.sleep(0.2)

    def configure(self, kind: ResourceType, name: str, key: str, value: str, client_id: str = "terraform") -> None:
        entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(kind, name, incremental_configs=[entry])
        self.settle(lambda: self.admin(client_id).incremental_alter_configs([resource]))

    def allow(
        self,
        principal: str,
        name: str,
        *,
        is_prefix: bool = False,
        is_denied: bool = False,
        operation: AclOperation = AclOperation.READ,
    ) -> None:
        pattern = ResourcePatternType.PREFIXED if is_prefix else ResourcePatternType.LITERAL
        permission = AclPermissionType.DENY if is_denied else AclPermissionType.ALLOW
        entry = AclBinding(ResourceType.TOPIC, name, pattern, principal, "*", operation, permission)
        self.settle(lambda: self.admin("terraform").create_acls([entry]))

    def allow_many(self, principals: list[str], topic: str) -> None:
        rights = ("*", AclOperation.READ, AclPermissionType.ALLOW)
        entries = [AclBinding(ResourceType.TOPIC, topic, ResourcePatternType.LITERAL, it, *rights) for it in principals]
        for part in batched(entries, ACLS_PER_REQUEST):
            self.settle(partial(self.admin("terraform").create_acls, list(part)))

    def set_password(self, user: str) -> None:
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        change = UserScramCredentialUpsertion(user, info, b"secret")
        self.settle(lambda: self.admin("terraform").alter_user_scram_credentials([change]))

    def set_quota(self, user: str | None, key: str, value: float) -> None:
        """Without a user, it is the default quota."""
        entity = frames.array([frames.text("user") + frames.text(user) + frames.TAGS])
        quota = frames.array([frames.text(key) + struct.pack(">d?", value, False) + frames.TAGS])
        body = frames.array([entity + quota + frames.TAGS]) + b"\0" + frames.TAGS
        frames.Connection(self.controller_addresses[CONTROLLERS[0]]).call(ALTER_CLIENT_QUOTAS, 1, body)

    def fill(self) -> None:
        """What the questions are about."""
        for broker, rack in ((101, "north"), (102, "south"), (103, "south")):
            self.register(broker, rack)
        self.create(["orders"], [[101, 102], [102, 101], [101, 102]])
        self.create(["one-rack"], [[102, 103]])
        self.create(["payments.events"], [[101, 103]] * 2)
        self.create(["single"], [[102]])
        self.create(["gone"], [[101]])
        self.configure(ResourceType.TOPIC, "orders", "retention.ms", "86400000")
        self.configure(ResourceType.TOPIC, "orders", "retention.ms", "3600000")
        self.configure(ResourceType.TOPIC, "payments.events", "min.insync.replicas", "2")
        self.allow("User:media", "payments.", is_prefix=True)
        self.allow("User:media", "payments.events", is_denied=True)
        self.allow("User:*", "*")
        self.set_password("alice")
        self.set_quota("alice", "producer_byte_rate", 1048576)
        self.delete("gone")
        rules = b"old.topics=single\nold.replication.factor=2..\npay.topics=payments[.].*\npay.protect=true\n"
        self.request("/v1/policy", rules, "PUT")
