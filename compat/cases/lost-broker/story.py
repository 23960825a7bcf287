"""Runs the commands of "Elect other replicas" as they stand in the manual, and counts the records.

The controller queries the logs with TLS and SASL, as a user that has only the permissions that the manual names.
"""

import os
import re

from harness import clients, ports
from harness.certificates import Authority
from harness.progress import say, until
from harness.restore_cluster import PARTITIONS, RECORDS, RestoreCluster
from harness.secured_cluster import AUTHORIZER, PLAIN
from harness.stock import COMPAT

with open(os.path.join(COMPAT, "..", "docs", "lost-broker.md")) as page:
    SECTION = page.read().split("\n## Elect other replicas\n")[1].split("\n## ")[0]
PLAN, ELECT = re.findall(r"(?m)^ +\$ (yakt .*)$", SECTION)


def run(cluster: RestoreCluster, command: str) -> str:
    return cluster.yakt(*command.replace("c1:9093", cluster.at_controllers).split()[1:])


def start(cluster: RestoreCluster) -> None:
    authority = Authority(os.path.join(cluster.folder, "certificates"))
    login = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{PLAIN} username="yakt" password="secret";',
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority.file,
    }
    acls = {"authorizer.class.name": AUTHORIZER, "super.users": "User:ANONYMOUS"}
    cluster.add_controllers(broker_session_timeout_ms=9000, yakt_moves_client_config=cluster.write("client", login), **acls)
    for id, address in cluster.broker_addresses.items():
        secure = {
            "listeners": f"PLAINTEXT://{address},SECURE://127.0.0.1:{ports.take()}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL",
            "listener.name.secure.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.secure.plain.sasl.jaas.config": f'{PLAIN} user_yakt="secret";',
            "listener.name.secure.ssl.keystore.type": "PEM",
            "listener.name.secure.ssl.keystore.location": authority.sign(f"broker-{id}", "/CN=broker"),
        }
        cluster.add_broker(id, wait=False, **(secure | acls))
    cluster.await_brokers()
    allow = f"kafka-acls --bootstrap-server {cluster.broker_addresses[1]} --add --allow-principal User:yakt --operation"
    cluster.tools(f"{allow} DescribeConfigs --cluster", f"{allow} Read --topic orders")


def main() -> None:
    with RestoreCluster("lost", controllers=1, brokers=3) as cluster:
        start(cluster)
        cluster.fill("orders")
        # Broker 1 is the first replica, and misses the second half of the records.
        cluster.brokers[1].terminate()
        assert clients.produce(cluster.at_brokers, "orders", range(RECORDS)) == RECORDS
        cluster.controllers[3001].kill()
        for id in (2, 3):
            cluster.brokers[id].kill()
        cluster.controllers[3001].start()
        until("all partitions are offline", lambda: f"0 of {PARTITIONS} offline" in run(cluster, PLAN), pause=1)
        cluster.brokers[1].start(wait=False)
        cluster.start_broker(2)

        plan = run(cluster, PLAN)
        say("\n".join(line for line in plan.splitlines() if line and not line.startswith(" ")))
        say(run(cluster, ELECT).splitlines()[-1])
        cluster.say_records("orders")
        cluster.check_brokers()


main()
