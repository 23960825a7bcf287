"""Controllers that let nobody in without TLS and a proof of who they are, and brokers that get in by three kinds of proof."""

import json
import os
import re
import subprocess
from collections.abc import Iterator

from confluent_kafka.admin import AdminClient

from harness import clients
from harness.progress import say, until
from harness.secured_cluster import PLAIN, SCRAM, SecuredCluster


def create(cluster: SecuredCluster, topic: str) -> str:
    said = cluster.tools(f"kafka-topics --bootstrap-server {cluster.at_brokers} --create --topic {topic} --partitions 3")
    return "refused" if re.search("Authorization failed", said, re.IGNORECASE) else "made" if "Created topic" in said else said


def main() -> None:
    with SecuredCluster("secured", controllers=3, brokers=3) as cluster:
        cluster.start_controllers()
        say("three controllers that log in to each other by SCRAM alone: led")
        login = f'{SCRAM} username="broker" password="broker-secret";'
        by_scram = {
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": login,
        }
        cluster.start_broker(1, "CONTROLLER", None, by_scram)
        by_plain = {
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.words.plain.sasl.jaas.config": f'{PLAIN} username="broker" password="word";',
        }
        cluster.start_broker(2, "WORDS", "4.0.2", by_plain)
        card = cluster.authority.sign("broker", "/O=compat/CN=broker")
        cluster.start_broker(3, "CARDS", "4.2.2", cluster.show("CARDS", card))

        say(f"a topic of somebody without rights: {create(cluster, 'first')}")
        admin = cluster.admin("admin", "admin-secret")
        controllers = f"--bootstrap-controller {cluster.at_controllers} --command-config"
        rights = "--add --allow-principal User:ANONYMOUS --operation All --topic * --cluster --group *"
        cluster.tools(f"kafka-acls {controllers} {admin} {rights}")
        say(f"the same with rights: {until('it is made', lambda: made(cluster, 'first'))}")
        wrong = cluster.admin("stranger", "guessed")
        said = cluster.tools(f"kafka-metadata-quorum {controllers} {wrong} describe --status")
        say(f"a wrong password: {'refused' if 'Authentication failed' in said else said}")

        for client, shown in topics_of_clients(cluster):
            say(f"{client} at a controller is shown: {shown}")

        for controller in cluster.controllers.values():
            controller.kill()
        for controller in cluster.controllers.values():
            controller.start()
        cluster.wait_for_leader()
        say(f"after all controllers were killed: a topic is {until('it is made', lambda: made(cluster, 'second'))}")

        before = cluster.serial(3001)
        cluster.authority.sign("node", "/O=compat/CN=controller")
        until("another certificate is shown", lambda: cluster.serial(3001) not in ("", before), 60)
        (first, *_) = cluster.controllers.values()
        first.terminate()
        first.start()
        until("it has joined", lambda: cluster.leader() is not None)
        say("a certificate is replaced while the controllers run: shown, and believed by the others")
        clients.create_topic(cluster.at_brokers, "orders", 3)
        cluster.check_brokers()
        say("all brokers are there")


def topics_of_clients(cluster: SecuredCluster) -> Iterator[tuple[str, str]]:
    """The topics that clients see who log in to a controller; they follow nobody to the brokers for that."""
    by_scram, by_plain = cluster.controller_addresses[3001], f"127.0.0.1:{cluster.listener_ports['WORDS'][3001]}"
    login = {
        "bootstrap.servers": by_scram,
        "security.protocol": "SASL_SSL",
        "sasl.mechanisms": "SCRAM-SHA-512",
        "sasl.username": "admin",
        "sasl.password": "admin-secret",
        "ssl.ca.location": cluster.authority.file,
    }
    listed = AdminClient(login).list_topics(timeout=60).topics
    yield "librdkafka", " ".join(sorted(listed))
    options = [word for key, value in login.items() if key != "bootstrap.servers" for word in ("-X", f"{key}={value}")]
    said = output("kcat", "-L", "-J", "-b", by_scram, *options)
    yield "kcat", " ".join(sorted(topic["topic"] for topic in json.loads(said)["topics"]))
    program = [os.path.join(os.environ["BIN"], "locked"), cluster.authority.file]
    yield "franz-go", output(*program, "franz-go", by_scram, "admin", "admin-secret").strip()
    yield "Sarama", output(*program, "sarama", by_plain, "broker", "word").strip()


def output(*command: str) -> str:
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    return done.stdout or done.stderr


def made(cluster: SecuredCluster, topic: str) -> str | None:
    """None while it is refused, or nobody leads."""
    return "made" if create(cluster, topic) == "made" else None


main()
