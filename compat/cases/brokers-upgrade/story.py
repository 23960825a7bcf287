"""Three controllers, two brokers of the release before, and a producer and a consumer that do not pause."""

import re

from harness import clients
from harness.metadata import Metadata
from harness.progress import say, until
from harness.stock import StockCluster, older_version

BEFORE, AFTER = "4.3", "4.4"
AUTHORIZER = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
}
GONE = 3003


def tools(cluster: StockCluster, *lines: str) -> list[str]:
    """What they say, without the commands."""
    return [line for line in cluster.tools(*lines).splitlines() if line and not line.startswith("$ ")]


def replace_brokers(cluster: StockCluster, verifier: clients.RecordVerifier) -> None:
    for id in cluster.brokers:
        refused = tools(cluster, f"kafka-features --bootstrap-server {cluster.at_brokers} upgrade --release-version {AFTER}")
        say(f"not yet to {AFTER}: a broker {re.search('only supports .*', refused[0])[0]}")
        cluster.replace_broker(id)
        verifier.wait_for_progress()
        say(f"broker {id} is of {AFTER} now")


def raise_level(cluster: StockCluster) -> None:
    at = f"--bootstrap-server {cluster.at_brokers}"
    too_early = cluster.tools(f"kafka-acls {at} --add --deny-principal User:ANONYMOUS --deny-host 10.0.0.0/8 --operation Write --topic closed")
    say("an ACL for a range of addresses, before: " + re.search(r"(?m)^Caused by: \S+\.(\w+): ", too_early)[1])
    for line in sorted(tools(cluster, f"kafka-features {at} upgrade --release-version {AFTER}")):
        say(line)
    cluster.settle()


def deny_ranges(cluster: StockCluster) -> None:
    """The clients of this case come from 127.0.0.1."""
    at = cluster.at_brokers
    clients.create_topic(at, "closed", 1)
    clients.create_topic(at, "open", 1)
    deny = f"kafka-acls --bootstrap-server {at} --add --deny-principal User:ANONYMOUS --operation Write"
    allow = f"kafka-acls --bootstrap-server {at} --add --allow-principal User:ANONYMOUS --operation All"
    tools(
        cluster,
        f"{allow} --topic closed --topic open",
        f"{deny} --deny-host 127.0.0.0/8 --topic closed",
        f"{deny} --deny-host 10.0.0.0/8 --topic open",
    )
    refusal = "TOPIC_AUTHORIZATION_FAILED"
    until("the range is obeyed", lambda: clients.attempt(at, "closed", 100) == refusal)
    say(f"written from a denied range: {refusal}, from another: {clients.attempt(at, 'open', 100) or 'accepted'}")


def strike_off(cluster: StockCluster) -> None:
    """As an administrator does it with a controller that is gone for good."""
    at = f"--bootstrap-server {cluster.at_brokers}"
    if cluster.wait_for_leader() == GONE:
        cluster.controllers[GONE].kill()
        until("another leads", lambda: cluster.leader() not in (None, GONE))
    else:
        cluster.controllers[GONE].terminate()
    status = cluster.tools(f"kafka-metadata-quorum {at} describe --status")
    directory = re.search(rf'"id": {GONE}, "directoryId": "([^"]+)"', status)[1]
    say("registered controllers: " + ", ".join(map(str, sorted(Metadata(cluster).controllers))))
    remove = f"kafka-metadata-quorum {at} remove-controller --controller-id {GONE} --controller-directory-id {directory}"
    for line in tools(cluster, f"{remove} --unregister"):
        say(line.replace(directory, "DIRECTORY"))
    say("registered controllers: " + ", ".join(map(str, sorted(Metadata(cluster).controllers))))


with StockCluster("upgrade", controllers=3, brokers=2) as cluster:
    cluster.add_controllers(release=BEFORE, **AUTHORIZER, super_users="User:ANONYMOUS")
    for id in cluster.broker_addresses:
        # While one is replaced the other goes on alone.
        cluster.add_broker(id, wait=False, version=older_version(BEFORE), min_insync_replicas=1, **AUTHORIZER)
    cluster.await_brokers()
    clients.create_topic(cluster.at_brokers, "rolled", 4)
    verifier = clients.RecordVerifier(cluster.at_brokers, "rolled")
    verifier.wait_for_progress()
    say(f"two brokers of {BEFORE} on metadata.version {BEFORE}")
    replace_brokers(cluster, verifier)
    raise_level(cluster)
    deny_ranges(cluster)
    strike_off(cluster)
    verifier.wait_for_progress()
    problems = verifier.close()
    say("every acknowledged record was read once, in order: " + (", ".join(problems) or "yes"))
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
