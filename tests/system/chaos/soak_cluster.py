"""The cluster of a soak run with brokers: three controllers and three stock brokers, each in its own network namespace.

They are secured as docs/secure-cluster.md describes. The brokers also have a listener without TLS and login, because
TransactionalMessageCopier takes no client settings. ACLs apply there too.
"""

import base64
import json
import os
import ssl
import urllib.request
from http.client import HTTPException
from typing import Any

from confluent_kafka.admin import AdminClient

from harness import clients, network, stock
from harness.certificates import Authority
from harness.cluster import Cluster
from harness.namespaces import Net, namespace
from harness.node import Node, format_storage, random_cluster_id, run_yakt, write_properties
from harness.process import Process
from harness.secured_cluster import AUTHORIZER, SCRAM

# A host has the number of its node id.
CONTROLLER_IDS, BROKER_IDS = (1, 2, 3), (4, 5, 6)
CONTROLLER_PORT, HTTP_PORT, SECURED_PORT, PLAINTEXT_PORT = 9093, 5012, 9092, 9094
MECHANISM = "SCRAM-SHA-512"
USERS = ("controller", "broker", "admin", "yakt", "load")
MIB = 1 << 20
HISTORY_BYTES = 8 * MIB
# The limit of every wait for the cluster. A loaded machine takes minutes to start brokers.
WAIT_SECONDS = 600
HTTP_SECONDS = 3
# A JVM that is out of memory exits, which fails the run.
JAVA = [*stock.JAVA, "-XX:+ExitOnOutOfMemoryError"]

COMMON = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:SASL_SSL,CLIENTS:SASL_SSL,COPIER:PLAINTEXT",
    "sasl.enabled.mechanisms": MECHANISM,
    "sasl.mechanism.controller.protocol": MECHANISM,
    "authorizer.class.name": AUTHORIZER,
    "super.users": "User:controller;User:broker;User:admin",
    "auto.create.topics.enable": "false",
    "min.insync.replicas": 2,
    "offsets.topic.num.partitions": 3,
    "offsets.topic.segment.bytes": MIB,
    "transaction.state.log.num.partitions": 3,
    "transaction.state.log.segment.bytes": MIB,
}
CONTROLLER_SETTINGS = {
    "yakt.history.retention.bytes": HISTORY_BYTES,
    "metadata.log.max.record.bytes.between.snapshots": MIB,
    "leader.imbalance.check.interval.seconds": 30,
    # The moves must not depend on what else is on the disk.
    "yakt.moves.disk.max.percent": 100,
}
BROKER_SETTINGS = {
    "process.roles": "broker",
    "inter.broker.listener.name": "CLIENTS",
    "sasl.mechanism.inter.broker.protocol": MECHANISM,
    "initial.broker.registration.timeout.ms": WAIT_SECONDS * 1000,
    "group.initial.rebalance.delay.ms": 0,
    "replica.lag.time.max.ms": 10_000,
    # Few threads and little memory.
    "num.network.threads": 1,
    "num.io.threads": 2,
    "background.threads": 2,
    "group.coordinator.threads": 1,
    "log.cleaner.dedupe.buffer.size": 10 * MIB,
    # A bounded disk. A partition keeps the records of some hours.
    "log.segment.bytes": MIB,
    "log.retention.bytes": 8 * MIB,
    "log.segment.delete.delay.ms": 5000,
    "metadata.log.segment.bytes": 8 * MIB,
    "metadata.max.retention.bytes": 16 * MIB,
}


def password(user: str) -> str:
    return f"{user}-secret"


def login(user: str) -> str:
    return f'{SCRAM} username="{user}" password="{password(user)}";'


def addresses(hosts: tuple[int, ...], port: int) -> str:
    return ",".join(f"{network.address(it)}:{port}" for it in hosts)


def inside(host: int) -> list[str]:
    return ["ip", "netns", "exec", namespace(host)]


class Controller(Node):
    def __init__(self, cluster: SoakCluster, id: int) -> None:
        self.id = self.host = id
        self.data = cluster.disk(id)
        own = {
            "yakt.http.listeners": f"https://{cluster.http[id]}",
            "yakt.moves.client.config": cluster.client_file("yakt"),
            f"listener.name.controller.{MECHANISM.lower()}.sasl.jaas.config": login("controller"),
        }
        properties = {**cluster.controller_properties(id), **COMMON, **CONTROLLER_SETTINGS, **cluster.tls(id), **own}
        name = f"controller-{id}"
        path = cluster.write(name, properties)
        users = (f"--add-scram={MECHANISM}=[name={it},password={password(it)}]" for it in USERS)
        format_storage(path, cluster.id, *users)
        super().__init__(name, [path], stock.log_path(name), cluster.http[id], prefix=inside(id))


class Broker(Process):
    """It logs only warnings and errors, and so has no line for its start."""

    def __init__(self, cluster: SoakCluster, id: int) -> None:
        self.id = self.host = id
        address = network.address(id)
        own = {
            "node.id": id,
            "controller.quorum.bootstrap.servers": cluster.at_controllers,
            "listeners": f"CLIENTS://{address}:{SECURED_PORT},COPIER://{address}:{PLAINTEXT_PORT}",
            "log.dirs": cluster.disk(id),
            f"listener.name.controller.{MECHANISM.lower()}.sasl.jaas.config": login("broker"),
            f"listener.name.clients.{MECHANISM.lower()}.sasl.jaas.config": login("broker"),
        }
        name = f"broker-{id}"
        path = cluster.write(name, {**COMMON, **BROKER_SETTINGS, **cluster.tls(id), **own})
        # This is all that a broker needs of kafka-storage, which would take a JVM.
        os.makedirs(cluster.disk(id))
        identity = {"version": 1, "cluster.id": cluster.id, "node.id": id, "directory.id": random_cluster_id()}
        write_properties(os.path.join(cluster.disk(id), "meta.properties"), identity)
        super().__init__(name, [*inside(id), *JAVA, "-Xms96m", "-Xmx320m", "kafka.Kafka", path], stock.log_path(name))


class SoakCluster(Cluster):
    """Its nodes are formatted and not started. The certificates last for `days`."""

    def __init__(self, seed: int, days: int) -> None:
        super().__init__(stock.RUN, random_cluster_id(), {id: addresses((id,), CONTROLLER_PORT) for id in CONTROLLER_IDS})
        self.http = {id: addresses((id,), HTTP_PORT) for id in CONTROLLER_IDS}
        self.at_controllers = addresses(CONTROLLER_IDS, CONTROLLER_PORT)
        self.at_brokers, self.at_plaintext = addresses(BROKER_IDS, SECURED_PORT), addresses(BROKER_IDS, PLAINTEXT_PORT)
        self.net = Net(seed, len(CONTROLLER_IDS + BROKER_IDS))
        self.authority = Authority(os.path.join(self.folder, "certificates"), days)
        self.trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": self.authority.file}
        self.tls_context = ssl.create_default_context(cafile=self.authority.file)
        self.admin_file = self.client_file("admin")
        self.nodes = [Controller(self, id) for id in CONTROLLER_IDS]
        self.stock_brokers = [Broker(self, id) for id in BROKER_IDS]
        self.controllers.update({it.id: it for it in self.nodes})
        self.brokers.update({it.id: it for it in self.stock_brokers})
        self.servers: list[Process] = [*self.nodes, *self.stock_brokers]

    def tls(self, host: int) -> dict[str, str]:
        pem = self.authority.sign(str(host), f"/CN=node-{host}", f"subjectAltName=IP:{network.address(host)}")
        return self.trust | {"ssl.keystore.type": "PEM", "ssl.keystore.location": pem}

    def client_file(self, user: str, name: str = "", more: dict[str, object] | None = None) -> str:
        """Writes the settings of a Java client or of the `yakt` command, and returns the path."""
        security = {"security.protocol": "SASL_SSL", "sasl.mechanism": MECHANISM, "sasl.jaas.config": login(user)}
        return self.write(name or user, {**security, **self.trust, **(more or {})})

    def new_admin_client(self) -> AdminClient:
        settings: dict[str, Any] = {
            "bootstrap.servers": self.at_brokers,
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.authority.file,
            "sasl.mechanism": MECHANISM,
            "sasl.username": "admin",
            "sasl.password": password("admin"),
            "socket.timeout.ms": 10_000,
        }
        return AdminClient(settings | clients.QUIET)

    def yakt(self, *arguments: object) -> None:
        """Runs a command as the administrator, and waits for its effect. It must succeed."""
        self.yakt_without_wait(*arguments, "--wait", f"{WAIT_SECONDS}s")

    def yakt_without_wait(self, *arguments: object) -> None:
        words = [str(it) for it in arguments]
        target = ["--bootstrap-controller", self.at_controllers, "--command-config", self.admin_file]
        done = run_yakt(*words, *target, seconds=2 * WAIT_SECONDS)
        if done.returncode != 0:
            raise SystemExit(f"yakt {' '.join(words)} exited with status {done.returncode}:\n{done.stdout}{done.stderr}")

    def leader(self) -> Controller | None:
        """The leader of the newest term among the controllers that answer."""
        answers = [(self.node_info(it), it) for it in self.nodes if it.is_started() and not it.paused]
        terms = {node: info["term"] for info, node in answers if info.get("role") == "leader"}
        return max(terms, key=terms.__getitem__, default=None)

    def node_info(self, node: Controller) -> dict[str, Any]:
        credentials = base64.b64encode(f"admin:{password('admin')}".encode()).decode()
        request = urllib.request.Request(f"https://{node.http}/get_node_info", headers={"Authorization": f"Basic {credentials}"})
        # The environment can name a proxy, which these addresses must not use.
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls_context))
        try:
            with opener.open(request, timeout=HTTP_SECONDS) as response:
                return dict(json.load(response))
        except (OSError, HTTPException):
            return {}
