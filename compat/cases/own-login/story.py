"""A power loss in which the last leader loses its log, once with SCRAM inside TLS and once with certificates.

The first listener of each broker is for other clients, and refuses the controller. At last, the brokers deny the
controller Read on the topic, and the status has to say so.
"""

import glob
import os
import subprocess

from confluent_kafka import Producer
from confluent_kafka.admin import AclBinding, AdminClient, NewTopic

from harness import clients, ports
from harness.certificates import Authority
from harness.progress import say, until
from harness.secured_cluster import AUTHORIZER, PLAIN, SCRAM, SecuredCluster

RECORDS = 100
JAAS = f'{SCRAM} username="node" password="secret";'


def start(cluster: SecuredCluster, protocol: str, broker_keys: dict[str, str]) -> dict[str, str]:
    """Returns the settings of a client."""
    other = Authority(os.path.join(cluster.folder, "other"))
    shared = {
        "listener.security.protocol.map": f"CONTROLLER:{protocol},INTERNAL:{protocol},PUBLIC:{protocol}",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": cluster.node,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": cluster.authority.file,
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:node;User:CN=controller,O=compat",
        "broker.session.timeout.ms": 9000,
        # A host without power answers no probe. This host does, which would prove that its page cache has survived.
        "yakt.crash.detection.enable": "false",
    }
    client = {"security.protocol": protocol, "ssl.ca.location": cluster.authority.file}
    if protocol == "SSL":
        shared["ssl.client.auth"] = "required"
        client |= {"ssl.certificate.location": cluster.node, "ssl.key.location": cluster.node}
        own = {"listener.name.public.ssl.truststore.location": other.file}
    else:
        shared |= {
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": JAAS,
        }
        client |= {"sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "node", "sasl.password": "secret"}
        own = {
            "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-512",
            "listener.name.internal.scram-sha-512.sasl.jaas.config": JAAS,
            "listener.name.public.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.public.plain.sasl.jaas.config": f'{PLAIN} user_shop="shop";',
        }
    cluster.add_controllers(users={"node": "secret"}, **shared)
    for id, address in cluster.broker_addresses.items():
        listeners = {"listeners": f"PUBLIC://127.0.0.1:{ports.take()},INTERNAL://{address}", "inter.broker.listener.name": "INTERNAL"}
        cluster.add_broker(id, wait=False, **(shared | own | listeners | broker_keys))
    cluster.await_brokers()
    return client


def power_loss(cluster: SecuredCluster, client: dict[str, str]) -> None:
    config = {"bootstrap.servers": cluster.at_brokers, **clients.QUIET, **client}

    def isr() -> list[int]:
        partitions = Producer(config).list_topics("orders", 20).topics["orders"].partitions
        return sorted(partitions[0].isrs) if partitions else []

    admin = AdminClient(config)
    admin.create_topics([NewTopic("orders", 1, replica_assignment=[[1, 2]], config={"min.insync.replicas": "1"})])["orders"].result()
    until("both replicas are in sync", lambda: isr() == [1, 2])
    say(f"{clients.produce(cluster.at_brokers, 'orders', range(RECORDS), **client)} records are acknowledged")
    cluster.brokers[2].kill()
    until("broker 2 is fenced", lambda: isr() == [1])
    cluster.brokers[1].kill()
    for path in glob.glob(os.path.join(cluster.disk(1), "orders-0", "0*")):
        os.truncate(path, 0) if path.endswith(".log") else os.remove(path)
    # Kafka would elect broker 1 as soon as it runs.
    for broker in cluster.brokers.values():
        broker.start()
    cluster.await_brokers()
    until("both replicas are in sync again", lambda: isr() == [1, 2])
    say(f"{len(clients.read_all(cluster.at_brokers, 'orders', **client)[0])} records are read after the power loss")


def deny_reading(cluster: SecuredCluster, client: dict[str, str]) -> None:
    settings = {"security.protocol": "SSL", "ssl.keystore.type": "PEM", "ssl.keystore.location": cluster.node}
    file = cluster.write("client", settings | {"ssl.truststore.type": "PEM", "ssl.truststore.location": cluster.authority.file})

    def notes() -> list[str]:
        command = [os.environ["YAKT"], "status", cluster.at_controllers, "--command-config", file]
        output = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return [it.strip() for it in output.splitlines() if "logs cannot be compared" in it]

    admin = AdminClient({"bootstrap.servers": cluster.at_brokers, **clients.QUIET, **client})
    acls = [AclBinding("TOPIC", "orders", "LITERAL", "User:*", "*", *it) for it in (("ALL", "ALLOW"), ("READ", "DENY"))]
    for future in admin.create_acls(acls).values():
        future.result()
    say(f"without a topic: {notes()}")
    admin.create_topics([NewTopic("orders", 1, 1)])["orders"].result()
    say(*until("the status has a note", notes, pause=1))


for protocol in ("SASL_SSL", "SSL"):
    say(f"## {protocol}")
    with SecuredCluster(protocol.lower(), controllers=1, brokers=2) as cluster:
        power_loss(cluster, start(cluster, protocol, {}))
say("## No Read")
with SecuredCluster("no-read", controllers=1, brokers=1) as cluster:
    deny_reading(cluster, start(cluster, "SSL", {"super.users": "User:nobody", "allow.everyone.if.no.acl.found": "true"}))
