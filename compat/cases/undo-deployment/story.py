"""Undoes the changes of one author on two secured brokers, whose files keep records for one second.

So the records of a topic stay only while its own retention, or a dynamic default that its brokers apply, is long.
"""

import os
import re
import subprocess

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

from harness import clients
from harness.node import run_yakt
from harness.progress import note, say, until
from harness.remedies import find_remedy
from harness.secured_cluster import AUTHORIZER, SCRAM, SecuredCluster
from harness.stock import JAVA, older_version

DAY = 86_400_000
RECORDS = 100
KEY_STORE = "listener.name.internal.ssl.keystore.location"
USERS = ("node", "admin", "ann", "bob")


class Deployment(SecuredCluster):
    def start(self) -> None:
        jaas = f'{SCRAM} username="node" password="node-secret";'
        shared = {
            "listener.security.protocol.map": "CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.node,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.authority.file,
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": jaas,
            "authorizer.class.name": AUTHORIZER,
            "super.users": "User:node;User:admin",
        }
        self.add_controllers(release="3.9", users={user: f"{user}-secret" for user in USERS}, **shared)
        for id, version in {1: None, 2: older_version("3.9")}.items():
            own = {
                "listeners": f"INTERNAL://{self.broker_addresses[id]}",
                "inter.broker.listener.name": "INTERNAL",
                "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
                "listener.name.internal.scram-sha-512.sasl.jaas.config": jaas,
                "log.retention.ms": 1000,
                "offsets.topic.replication.factor": 1,
                "offsets.topic.num.partitions": 1,
            }
            self.add_broker(id, wait=False, version=version, **(shared | own))
        self.await_brokers()
        rights = [(ResourceType.BROKER, "kafka-cluster"), (ResourceType.TOPIC, "*")]
        acls = [
            AclBinding(*it, "LITERAL", f"User:{user}", "*", "ALTER_CONFIGS", "ALLOW")
            for it in rights
            for user in ("ann", "bob")
        ]
        client = self.client("admin")
        for future in client.create_acls(acls).values():
            future.result()

    def login(self, user: str = "admin") -> dict[str, str]:
        sasl = {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": f"{user}-secret"}
        return {"security.protocol": "SASL_SSL", "ssl.ca.location": self.authority.file, **sasl}

    def client(self, user: str) -> AdminClient:
        return AdminClient({"bootstrap.servers": self.at_brokers, **clients.QUIET, **self.login(user)})

    def alter(self, user: str, kind: str, name: str, key: str, value: object) -> None:
        """Sends the change through a broker. librdkafka cannot name the defaults of all brokers."""
        if not name:
            return self.alter_defaults(user, "--bootstrap-server", self.broker_addresses[1], key, value)
        operation = AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET
        entry = ConfigEntry(key, None if value is None else str(value), incremental_operation=operation)
        resource, client = ConfigResource(ResourceType[kind], name, incremental_configs=[entry]), self.client(user)
        until(
            f"{key} is accepted",
            lambda: client.incremental_alter_configs([resource])[resource].exception(60) is None,
            pause=0.5,
        )

    def alter_defaults(self, user: str, option: str, address: str, key: str, value: object) -> None:
        change = ["--delete-config", key] if value is None else ["--add-config", f"{key}={value}"]
        words = [
            option,
            address,
            "--command-config",
            self.admin(user, f"{user}-secret"),
            "--entity-type",
            "brokers",
            "--entity-default",
        ]
        subprocess.run(
            [*JAVA, "org.apache.kafka.tools.ConfigCommand", *words, "--alter", *change], capture_output=True, check=True
        )

    def create(self, topic: str) -> None:
        client = self.client("admin")
        client.create_topics([NewTopic(topic, 1, replica_assignment=[[1, 2]])])[topic].result()
        assert clients.produce(self.at_brokers, topic, range(RECORDS), **self.login()) == RECORDS

    def yakt(self, command: str, *words: str) -> subprocess.CompletedProcess[str]:
        done = run_yakt(command, "-c", f"{self.folder}/3001.properties", *words, seconds=180)
        note(done.stdout + done.stderr)
        return done

    def next_offset(self) -> str:
        return re.findall(r"offset (\d+)", self.yakt("restore", "--at", "now").stdout)[0]

    def undo(self, *options: str) -> None:
        """Carries out the plan, if it has steps."""
        done = self.yakt("restore", *options)
        if "--confirm" in done.stdout:
            done = self.yakt("restore", *options, "--confirm", done.stdout.split()[-1])
        text = "\n".join((done.stdout + done.stderr).splitlines()[1:]).replace(self.folder, "FOLDER")
        # The words of a refusal depend on the release of the broker that answers last.
        say(
            re.sub(
                r"broker \d refuses it: .*(thread count).*",
                r"a broker refuses the \1",
                re.sub(r"offset \d+", "offset N", text),
            )
        )
        say(f"exit status {done.returncode}")

    def say_records(self, check_topic: str) -> None:
        """When a topic that keeps nothing has lost its records, the others would have, too."""
        self.create(check_topic)
        self.alter("admin", "TOPIC", check_topic, "retention.ms", 1)
        consumer = Consumer(
            {"bootstrap.servers": self.at_brokers, "group.id": "offsets", **clients.QUIET, **self.login()}
        )
        is_empty = lambda: clients.watermarks(consumer, TopicPartition(check_topic, 0)) == (RECORDS, RECORDS)
        until(f"{check_topic} has lost its records", is_empty, pause=0.5)
        consumer.close()
        say(f"orders has {len(clients.read_all(self.at_brokers, 'orders', **self.login())[0])} records")

    def unapplied(self) -> list[str]:
        return sorted(
            set(
                re.findall(r"Broker \d (?:applies|does not apply) .*?\.(?=[ \"])", self.yakt("status", "--json").stdout)
            )
        )


def deploy_short_retention(cluster: Deployment) -> None:
    cluster.alter("bob", "TOPIC", "orders", "retention.ms", DAY)
    cluster.alter("bob", "BROKER", "", "log.retention.ms", None)


def undo_one_author(cluster: Deployment) -> str:
    """Returns the offset of its first change."""
    say("## One author")
    first, second = (cluster.authority.sign(name, "/O=compat/CN=controller") for name in ("first", "second"))
    cluster.alter("admin", "BROKER", "1", KEY_STORE, first)
    since = cluster.next_offset()
    for count in (2, 4):
        cluster.alter("bob", "BROKER", "", "num.replica.fetchers", count)
    cluster.alter("bob", "BROKER", "2", "num.io.threads", 12)
    cluster.alter("bob", "BROKER", "1", KEY_STORE, second)
    os.remove(first)
    deploy_short_retention(cluster)
    cluster.alter("bob", "TOPIC", "orders", "max.message.bytes", 2000)
    cluster.alter("ann", "TOPIC", "orders", "max.message.bytes", 3000)
    cluster.alter("ann", "TOPIC", "orders", "flush.ms", 5000)
    cluster.undo("--since", since, "--principal", "User:bob")
    cluster.say_records("check-1")
    say(f"the status has {cluster.unapplied()}")
    return since


def undo_at_rejecting_brokers(cluster: Deployment) -> None:
    say("## Brokers reject a key that was written at the controller")
    since = cluster.next_offset()
    deploy_short_retention(cluster)
    at_controller = ("admin", "--bootstrap-controller", cluster.at_controllers)
    cluster.alter_defaults(*at_controller, "background.threads", 100)
    cluster.alter_defaults(*at_controller, "log.retention.ms", 365 * DAY)
    say(
        "\n".join(
            until(
                "the status names both keys at both brokers",
                lambda: len(texts := cluster.unapplied()) == 4 and texts,
                pause=1,
            )
        )
    )
    status = cluster.yakt("status", "--json").stdout
    assert find_remedy(status, "correct_stored_config"), status
    cluster.undo("--since", since, "--principal", "User:bob", "--topic", "orders")
    cluster.say_records("check-2")
    cluster.alter("admin", "BROKER", "", "background.threads", None)
    until("the problem has ended", lambda: not cluster.unapplied(), pause=1)
    cluster.undo("--since", since, "--principal", "User:bob", "--topic", "orders")
    cluster.say_records("check-3")


def undo_in_an_outage(cluster: Deployment, first_offset: str) -> None:
    say("## All brokers are down")
    since = cluster.next_offset()
    deploy_short_retention(cluster)
    cluster.alter("bob", "BROKER", "", "num.network.threads", 4)
    for broker in cluster.brokers.values():
        broker.stop()
    for _ in range(2):
        cluster.undo("--since", since, "--principal", "User:bob")
    for broker in cluster.brokers.values():
        broker.start()
    cluster.await_brokers()
    say("## The started brokers reject the four fetchers of the first deployment, and with them all defaults")
    cluster.undo("--since", since, "--principal", "User:bob")
    cluster.say_records("check-4")
    cluster.undo("--since", first_offset, "--principal", "User:bob")
    cluster.say_records("check-5")
    until("the status has no such problem", lambda: not cluster.unapplied(), pause=1)


with Deployment("undo-deployment", controllers=1, brokers=2) as deployment:
    deployment.start()
    deployment.alter("admin", "BROKER", "", "log.retention.ms", 365 * DAY)
    deployment.create("orders")
    offset = undo_one_author(deployment)
    undo_at_rejecting_brokers(deployment)
    undo_in_an_outage(deployment, offset)
