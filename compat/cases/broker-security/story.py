"""Who may do what, and who is who: decided by the controller's records, enforced by a stock broker."""

import os
import re

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from harness import clients, ports
from harness.progress import say, until
from harness.stock import StockCluster

AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "delegation.token.secret.key": "compat-secret",
}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def boot(cluster):
    """Brokers come to the controller as ANONYMOUS, so there ANONYMOUS is a super user; at the broker it is not."""
    cluster.add_controllers(**AUTHORIZER, **{"super.users": "User:ANONYMOUS"})
    plain, cluster.at_sasl = cluster.broker_addresses[1], f"127.0.0.1:{ports.take()}"
    cluster.add_broker(
        1,
        **AUTHORIZER,
        **{
            "super.users": "User:admin",
            "listeners": f"PLAINTEXT://{plain},SASL://{cluster.at_sasl}",
            "inter.broker.listener.name": "PLAINTEXT",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
            "listener.name.sasl.scram-sha-256.sasl.jaas.config": f"{SCRAM};",
            "listener.name.sasl.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
        },
    )


def tools(cluster, *lines):
    """What the tools say. They print ACLs and mechanisms in no order; here ACLs follow each other, each with its resource."""
    text = cluster.tools(*lines)
    text = re.sub(r"[A-Za-z0-9+/]{86}==", "HMAC", text)
    text = re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d", "TIME", text)
    text = re.sub(r"(?m)(?<= are )SCRAM.*$", lambda found: ", ".join(sorted(found[0].split(", "))), text)
    text = re.sub(r"(?m)[ \t]+$", "", text)
    for step in re.split(r"(?m)^(?=\$ )", text):
        resource, listed = "", []
        for line in filter(None, step.split("\n")):
            if pattern := re.search(r"ResourcePattern\((.*)\)", line):
                resource = pattern[1]
            elif entry := re.match(r"\s*\((principal=.*)\)", line):
                listed.append(f"  {resource}: {entry[1]}")
            else:
                say(line)
        for line in sorted(listed):
            say(line)


def acls(cluster):
    at, controller = cluster.at_brokers, cluster.at_controllers
    clients.create_topic(at, "closed", 1)
    clients.create_topic(at, "open", 1)
    tools(
        cluster,
        f"kafka-acls --bootstrap-server {at} --add --deny-principal User:ANONYMOUS --operation Write --topic closed",
        f"kafka-acls --bootstrap-server {at} --add --allow-principal User:alice --operation Read --topic closed --group readers",
        f"kafka-acls --bootstrap-server {at} --add --allow-principal User:alice --producer --topic clo --resource-pattern-type prefixed",
        f"kafka-acls --bootstrap-server {at} --add --allow-principal alice --operation Read --topic closed",
        f"kafka-acls --bootstrap-controller {controller} --add --allow-principal User:bob --allow-host 10.0.0.1 --operation All --transactional-id payments",
    )
    cluster.settle()
    tools(
        cluster,
        "until payments",
        f"kafka-acls --bootstrap-controller {controller} --list",
        f"kafka-acls --bootstrap-server {at} --list --topic closed --resource-pattern-type match",
        f"kafka-acls --bootstrap-server {at} --list --principal User:bob",
    )

    def obeyed(what, topic, error):
        until(f"{what}: {error}", lambda: clients.attempt(at, topic, 100) == error)
        say(f"{what}: {error or 'accepted'}")

    obeyed("ANONYMOUS writes to closed", "closed", "TOPIC_AUTHORIZATION_FAILED")
    obeyed("ANONYMOUS writes to open", "open", None)
    tools(
        cluster,
        f"kafka-acls --bootstrap-controller {controller} --remove --force --deny-principal User:ANONYMOUS --operation Write --topic closed",
        f"kafka-acls --bootstrap-server {at} --add --allow-principal User:ANONYMOUS --operation Write --topic closed",
    )
    obeyed("ANONYMOUS writes to closed, once it may", "closed", None)
    tools(
        cluster,
        f"kafka-acls --bootstrap-server {at} --remove --force --topic closed",
        f"kafka-acls --bootstrap-server {at} --remove --force --topic closed",
    )
    cluster.settle()
    tools(cluster, "while name=closed", f"kafka-acls --bootstrap-controller {controller} --list")


def login(cluster, user, password, mechanism="SCRAM-SHA-256"):
    """Whether the broker knows this user by this password: it lists its topics, or says that it does not."""
    refused = []
    client = AdminClient(
        {
            "bootstrap.servers": cluster.at_sasl,
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": password,
            "error_cb": lambda error: refused.append(error) if error.code() == KafkaError._AUTHENTICATION else None,
            **clients.QUIET,
        }
    )

    def told():
        client.poll(0)
        try:
            return "yes" if client.list_topics(timeout=1).topics else None
        except KafkaException:
            return "no" if refused else None

    return until("the broker lets in or refuses", told) == "yes"


def users(cluster):
    at = cluster.at_brokers
    change = f"kafka-configs --bootstrap-server {at} --alter --entity-type users"
    tools(
        cluster,
        f"{change} --entity-name alice --add-config 'SCRAM-SHA-256=[iterations=8192,password=alice-1]'",
        f"{change} --entity-name alice --add-config 'SCRAM-SHA-512=[password=alice-2]'",
        f"{change} --entity-name bob --add-config 'SCRAM-SHA-256=[iterations=4095,password=bob-1]'",
        f"{change} --entity-name bob --delete-config SCRAM-SHA-256",
        f"kafka-configs --bootstrap-controller {cluster.at_controllers} --alter --entity-type users --entity-name carol --add-config 'SCRAM-SHA-256=[password=carol-1]'",
    )
    cluster.settle()
    tools(
        cluster,
        # Asked where a stranger begins: of YAKt at its own listener.
        f"kafka-configs --bootstrap-server {cluster.at_start} --describe --entity-type users --entity-name alice",
        f"kafka-configs --bootstrap-server {cluster.at_start} --describe --entity-type users",
    )
    until("alice is known", lambda: login(cluster, "alice", "alice-1"))
    say(f"alice, SHA-256: {login(cluster, 'alice', 'alice-1')}, SHA-512: {login(cluster, 'alice', 'alice-2', 'SCRAM-SHA-512')}")
    say(f"with the wrong password: {login(cluster, 'alice', 'alice-2')}")
    tools(cluster, f"{change} --entity-name alice --delete-config SCRAM-SHA-512")
    until("one of alice's credentials is gone", lambda: not login(cluster, "alice", "alice-2", "SCRAM-SHA-512"))
    say(f"after it is removed: SHA-256 {login(cluster, 'alice', 'alice-1')}, SHA-512 False")


def file(cluster, name, username, password, more=""):
    path = os.path.join(cluster.folder, name)
    with open(path, "w") as out:
        out.write("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n")
        out.write(f'sasl.jaas.config={SCRAM} username="{username}" password="{password}"{more};\n')
    return path


def tokens(cluster):
    plain, sasl = cluster.at_brokers, cluster.at_sasl
    alice = file(cluster, "alice.conf", "alice", "alice-1")
    as_alice = f"kafka-delegation-tokens --bootstrap-server {sasl} --command-config {alice}"
    made = cluster.tools(f"{as_alice} --create --max-life-time-period -1 --renewer-principal User:bob")
    id, hmac = re.search(r"(?m)^(\S{22}) +(\S{86}==) ", made).groups()
    say("alice has a token")
    token = file(cluster, "token.conf", id, hmac, ' tokenauth="true"')
    until("the token is known", lambda: "open" in cluster.tools(f"kafka-topics --bootstrap-server {sasl} --command-config {token} --list"))
    say("the broker lets in who has it")
    tools(
        cluster,
        f"{as_alice} --describe --owner-principal User:alice",
        f"{as_alice} --renew --renew-time-period 3600000 --hmac {hmac}",
        f"{as_alice} --renew --renew-time-period -1 --hmac AAAA",
        f"kafka-delegation-tokens --bootstrap-server {sasl} --command-config {token} --create --max-life-time-period -1",
        f"kafka-delegation-tokens --bootstrap-server {plain} --command-config /dev/null --create --max-life-time-period -1",
        f"{as_alice} --expire --expiry-time-period -1 --hmac {hmac}",
    )
    cluster.settle()
    tools(
        cluster,
        f"{as_alice} --describe --owner-principal User:alice",
        f"{as_alice} --expire --expiry-time-period -1 --hmac {hmac}",
    )
    for server in cluster.controllers.values():
        with open(server.log, errors="replace") as log:
            text = log.read()
        told = [secret for secret in (hmac, "alice-1", AUTHORIZER["delegation.token.secret.key"]) if secret in text]
        say(f"secrets in the controller's log: {len(told)}")


with StockCluster("security", controllers=1, brokers=1) as cluster:
    boot(cluster)
    say("the broker is up")
    acls(cluster)
    users(cluster)
    tokens(cluster)
    cluster.check_brokers()
