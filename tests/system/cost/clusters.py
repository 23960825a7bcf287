"""Clusters of one controller in several sizes. Each is built once, and a copy of it serves until a case changes it.

A cluster of the scale 1 has just under 1,000 objects of each kind. So the scales 1, 10 and 100 are each just below a
size at which the controller selects another path.
"""

import itertools
import json
import os
import shutil
import socket
import struct
import subprocess
import time
import urllib.error
from collections.abc import Iterable
from http import HTTPStatus
from pathlib import Path
from typing import Any

from cost import subjects
from cost import templates as t
from cost.kafka_codec import encode_request, first_error, frame, in_envelope, response_values, without_envelope
from cost.kafka_requests import build_template, request_schema
from harness import ports
from harness.frames import Connection
from harness.node import YAKT, Node, format_storage, open_http, operator_login, random_cluster_id, write_properties
from harness.progress import until

# For each unit of the scale. The topic with the index 0 has `Facts.wide_partitions` and half of the ACLs. Each other
# topic has one partition.
BROKERS, TOPICS, DELETED_TOPICS, OFFLINE_PARTITIONS, REASSIGNMENTS, TOKENS = 10, 250, 250, 10, 50, 100
ACLS = QUOTAS = USERS = 990
# No request that builds a cluster has more elements.
ELEMENTS_MAX = 2_000
START_SECONDS = 120
PLAIN_LOGIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
# Stops, demotions and moves need recent heartbeats.
HEARTBEAT_INTERVAL_SECONDS = 1
ALL, DENY, CLUSTER_RESOURCE = 2, 2, 4


class Cluster:
    """The node has one worker, so that a request on another connection shows whether that worker is occupied."""

    def __init__(self, scale: int, run_folder: Path) -> None:
        self.folder = run_folder / f"scale-{scale}"
        self.folder.mkdir()
        self.facts = t.Facts(scale, random_cluster_id(), ports.take())
        self.kafka_port, self.login_port, self.http_port = ports.take(), ports.take(), ports.take()
        self.data, self.original, self.backup = (self.folder / name for name in ("data", "original", "backup"))
        self.config = write_properties(str(self.folder / "controller.properties"), self.properties())
        environment = os.environ | {"TOKIO_WORKER_THREADS": "1"}
        http = f"127.0.0.1:{self.http_port}"
        self.node = Node("the node", [self.config], self.folder / "node.log", http, environment=environment)
        self.heartbeats, self.heartbeat_time = [], 0.0
        self.is_built = False
        # Whether the node has served a case since its start, and its resident memory before the first one.
        self.is_used, self.start_memory = False, 0

    def properties(self) -> dict[str, object]:
        return {
            "process.roles": "controller",
            "node.id": t.CONTROLLER_ID,
            "controller.quorum.bootstrap.servers": f"127.0.0.1:{self.kafka_port}",
            "listeners": f"CONTROLLER://127.0.0.1:{self.kafka_port},LOGIN://127.0.0.1:{self.login_port}",
            "controller.listener.names": "CONTROLLER,LOGIN",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT",
            "listener.name.login.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.login.plain.sasl.jaas.config": f'{PLAIN_LOGIN_MODULE} required user_admin="secret";',
            "log.dirs": self.data,
            "yakt.http.listeners": f"http://127.0.0.1:{self.http_port}",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
            "delegation.token.secret.key": "secret",
            # Only requests change the log.
            "broker.session.timeout.ms": 3_600_000,
            "metadata.max.idle.interval.ms": 0,
            "auto.leader.rebalance.enable": "false",
        }

    @property
    def pid(self) -> int:
        return self.node.popen().pid

    def prepare(self, needs_new_process: bool = False) -> None:
        """Afterwards the node runs with the state of the original."""
        if not self.is_built:
            self.build()
        if self.node.is_started() and (needs_new_process and self.is_used or self.has_changed()):
            self.stop()
        if not self.node.is_started():
            shutil.rmtree(self.data)
            subprocess.run(["cp", "-a", "--sparse=always", self.original, self.data], check=True)
            self.start()
            self.send_heartbeats()

    def send_heartbeats(self) -> bool:
        """Does nothing, and returns False, if they were sent a moment ago."""
        if time.monotonic() < self.heartbeat_time + HEARTBEAT_INTERVAL_SECONDS:
            return False
        self.exchange(self.heartbeats)
        self.heartbeat_time = time.monotonic()
        return True

    def log_in(self, connection: socket.socket) -> None:
        steps = {"SaslHandshake": {"mechanism": "PLAIN"}, "SaslAuthenticate": {"auth_bytes": b"\0admin\0secret"}}
        for api, values in steps.items():
            connection.sendall(frame(self.encode(api, values)))
            connection.recv(int.from_bytes(connection.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)

    def start(self) -> None:
        self.node.start(wait=False)
        if not self.node.wait_ready(START_SECONDS):
            raise SystemExit(f"the node is not ready:\n{self.node.output()}")
        self.is_used, self.heartbeat_time = False, 0.0
        # The node registers itself after each start.
        deadline = time.monotonic() + START_SECONDS
        while f"controller {t.CONTROLLER_ID} started" not in self.node.output() and time.monotonic() < deadline:
            time.sleep(0.01)
        self.facts.leader_epoch, self.facts.end_offset = self.log_position()

    def stop(self) -> None:
        self.node.ensure_stopped()

    def has_changed(self) -> bool:
        return not self.node.is_started() or self.log_position()[1] != self.facts.end_offset

    def log_position(self) -> tuple[int, int]:
        values = dict(self.call("DescribeQuorum", subjects.METADATA_PARTITION, last_field="high_watermark"))
        return values["leader_epoch"], values["high_watermark"]

    def http_json(self, path: str, body: object = None, method: str | None = None) -> Any:
        with open_http(self.node.http, path, body, method, self.node.http_seconds, headers=operator_login(self.data)) as response:
            return json.load(response)

    def post_until_accepted(self, path: str) -> None:
        """On a busy host, a plan can exceed the time limit of its request."""

        def is_accepted() -> bool:
            self.send_heartbeats()
            try:
                self.http_json(path, b"", "POST")
            except urllib.error.HTTPError as error:
                if error.code != HTTPStatus.GATEWAY_TIMEOUT:
                    raise
                return False
            return True

        until(f"POST {path} is accepted", is_accepted, START_SECONDS)

    def encode(self, api: str, values: dict[str, Any]) -> bytes:
        schema = request_schema(api)
        return encode_request(schema, build_template(schema.fields, values), self.facts)

    def exchange(self, requests: list[bytes]) -> list[bytes]:
        """Sends small requests together, and returns their responses."""
        connection = Connection(f"127.0.0.1:{self.kafka_port}", START_SECONDS)
        responses = []
        with connection.socket:
            connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for first in range(0, len(requests), 100):
                group = requests[first : first + 100]
                connection.socket.sendall(b"".join(map(frame, group)))
                responses += [connection.receive(struct.unpack(">i", connection.receive(4))[0]) for _ in group]
        return responses

    def call(self, api: str, values: dict[str, Any], last_field: str = "") -> list[tuple[str, Any]]:
        """The values of the response, up to the field `last_field`. The request must succeed."""
        [response] = self.exchange([self.encode(api, values)])
        result = []
        for name, value in response_values(api, request_schema(api).version, response):
            if name == "error_code" and value != 0:
                raise SystemExit(f"cannot build the cluster: {api} gets the error {value}: {response[:400]!r}")
            result.append((name, value))
            if name == last_field:
                break
        return result

    def call_for_each(self, api: str, values: dict[str, Any], list_name: str, indexes: range) -> list[tuple[str, Any]]:
        """Sends the one element of a list with each of these indexes."""
        [element] = build_template(request_schema(api).fields, values)[list_name]
        parts = (indexes[first : first + ELEMENTS_MAX] for first in range(0, len(indexes), ELEMENTS_MAX))
        lists = (t.Grown(element, len(part), part.start) for part in parts)
        return [value for it in lists for value in self.call(api, values | {list_name: it})]

    def call_each(self, api: str, requests: Iterable[dict[str, Any]], field: str) -> list[Any]:
        """Sends the requests as a broker forwards them if they are about tokens, and returns one field of each."""
        version, is_forwarded = request_schema(api).version, "Token" in api
        encoded = [self.encode(api, values) for values in requests]
        responses = self.exchange([in_envelope(it, self.facts) for it in encoded] if is_forwarded else encoded)
        responses = [without_envelope(it) for it in responses] if is_forwarded else responses
        if errors := {first_error(api, version, response) for response in responses} - {0}:
            raise SystemExit(f"cannot build the cluster: {api} gets the errors {errors}")
        return [dict(response_values(api, version, response))[field] for response in responses]

    def build(self) -> None:
        format_storage(self.config, self.facts.cluster_id, "--standalone")
        self.start()
        self.add_brokers()
        self.add_security()
        self.add_topics()
        self.add_faults()
        self.add_deleted_topics()
        rules = b"all.replication.factor=1..\nkept.topics=kept-.*\nkept.protect=true\n"
        self.http_json("/v1/policy", rules, "PUT")
        self.facts.snapshot_id = self.http_json("/v1/snapshots", b"", "POST")["id"]
        self.node.stop()
        subprocess.run(["cp", "-a", "--sparse=always", self.data, self.original], check=True)
        self.is_built = True

    def heartbeat(self, index: int, **values: Any) -> dict[str, Any]:
        identity = {"broker_id": index + 1, "broker_epoch": self.facts.broker_epochs[index]}
        return subjects.HEARTBEAT | identity | {"offline_log_dirs": [], "cordoned_log_dirs": None} | values

    def add_brokers(self) -> None:
        indexes = range(BROKERS * self.facts.scale)
        registrations = (
            subjects.REGISTRATION
            | {
                "broker_id": index + 1,
                "incarnation_id": t.INCARNATION.value(self.facts, index),
                "log_dirs": [t.DIRECTORY.value(self.facts, index)],
                "listeners.name": "PLAINTEXT",
                "rack": f"rack-{index % 3}",
            }
            for index in indexes
        )
        self.facts.broker_epochs = self.call_each("BrokerRegistration", registrations, "broker_epoch")
        self.call_each("BrokerHeartbeat", map(self.heartbeat, indexes), "is_fenced")
        self.heartbeats = [self.encode("BrokerHeartbeat", self.heartbeat(index)) for index in indexes[:-1]]
        fields = {"brokerId": subjects.HTTP_BROKER, "brokerHost": "127.0.0.1", "brokerPort": self.facts.closed_port}
        self.http_json("/register_broker", {"name": "RegisterBrokerRecord", "fields": fields})

    def add_security(self) -> None:
        """No user is a super user, and one ACL denies, so that each topic of a request is authorized on its own."""
        scale, everyone = self.facts.scale, subjects.ACL | {"principal": "User:*", "operation": ALL}
        self.call("CreateAcls", everyone | {"resource_name": "*"})
        self.call("CreateAcls", everyone | {"resource_name": "denied", "permission_type": DENY})
        self.call_for_each("CreateAcls", subjects.ACL, "creations", range(1, ACLS * scale // 2))
        of_first_topic = subjects.ACL | {"resource_name": t.with_index(t.TOPIC, 0)}
        self.call_for_each("CreateAcls", of_first_topic, "creations", range(ACLS * scale // 2))
        self.call_for_each("AlterClientQuotas", subjects.QUOTA, "entries", range(QUOTAS * scale))
        credential = subjects.CREDENTIAL | {"deletions": []}
        self.call_for_each("AlterUserScramCredentials", credential, "upsertions", range(USERS * scale))
        owners = (t.USER.value(self.facts, index) for index in range(TOKENS * scale))
        tokens = (
            {"owner_principal_type": "User", "owner_principal_name": owner, "principal_name": "admin"}
            for owner in owners
        )
        self.facts.token_hmacs = self.call_each("CreateDelegationToken", tokens, "hmac")

    def create_topics(self, names: t.Series, count: int, replicas: list[Any]) -> list[Any]:
        """Each has one partition and one configuration. Returns their ids."""
        values = {"topics.name": names, "num_partitions": -1, "replication_factor": -1, "broker_ids": replicas}
        values |= {"configs.name": "retention.ms", "value": "86400000"}
        response = self.call_for_each("CreateTopics", values, "topics", range(count))
        return [value for name, value in response if name == "topic_id"]

    def add_topics(self) -> None:
        """Broker 1 leads nearly all partitions, so that its requests concern the whole cluster."""
        self.facts.topic_ids = self.create_topics(t.TOPIC, TOPICS * self.facts.scale, [1, 2, 3])
        # The first and the last broker are left out.
        followers = itertools.cycle(range(2, BROKERS * self.facts.scale))
        for count in range(1, self.facts.wide_partitions, ELEMENTS_MAX):
            added = min(ELEMENTS_MAX, self.facts.wide_partitions - count)
            assignments = [{"broker_ids": [1, next(followers), next(followers)]} for _ in range(added)]
            self.call("CreatePartitions", {"count": count + added, "assignments": assignments})
        name = t.Series(lambda _, index: subjects.HTTP_BROKER_TOPIC)
        self.create_topics(name, 1, [subjects.HTTP_BROKER, 1])
        # A controller finds no coordinator without this topic, which only brokers create.
        self.create_topics(t.Series(lambda _, index: "__consumer_offsets"), 1, [1, 2, 3])
        self.facts.http_topic_id = self.http_json(f"/v1/topics/{subjects.HTTP_BROKER_TOPIC}")["id"]

    def add_faults(self) -> None:
        """The last topics are being reassigned, and the last broker is fenced with the only replicas of one topic."""
        scale = self.facts.scale
        last_topics = range((TOPICS - REASSIGNMENTS) * scale, TOPICS * scale)
        self.call_for_each("AlterPartitionReassignments", {"replicas": [1, 2, 4]}, "topics", last_topics)
        assignments = t.Grown(
            {"partition_index": t.NUMBER, "broker_ids": [BROKERS * scale]}, OFFLINE_PARTITIONS * scale, 0
        )
        topic = {"name": "offline", "num_partitions": -1, "replication_factor": -1, "configs": []}
        self.call("CreateTopics", topic | {"assignments": assignments})
        self.call("BrokerHeartbeat", self.heartbeat(BROKERS * scale - 1, want_fence=True))

    def add_deleted_topics(self) -> None:
        names, count = t.names("deleted-"), DELETED_TOPICS * self.facts.scale
        self.create_topics(names, count, [1, 2, 3])
        command = [YAKT, "backup", f"127.0.0.1:{self.kafka_port}", "--output", self.backup]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
        self.call_for_each(
            "DeleteTopics", subjects.APIS["DeleteTopics"][0].values | {"name": names}, "topics", range(count)
        )
