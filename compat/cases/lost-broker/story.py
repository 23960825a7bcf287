"""Runs the commands of "A broker does not return" as they stand in the manual, and counts the records."""

import os
import re

from harness import clients
from harness.progress import say, until
from harness.restore_cluster import PARTITIONS, RECORDS, RestoreCluster
from harness.stock import COMPAT

with open(os.path.join(COMPAT, "..", "docs", "recover.md")) as page:
    SECTION = page.read().split("\n## A broker does not return\n")[1].split("\n## ")[0]
PLAN, ELECT = re.findall(r"(?m)^ +\$ (.*)$", SECTION)


def run(cluster: RestoreCluster, command: str) -> str:
    return cluster.yakt(*command.replace("c1:9093", cluster.at_controllers).split()[1:])


def main() -> None:
    with RestoreCluster("lost", controllers=1, brokers=3) as cluster:
        cluster.add_controllers(broker_session_timeout_ms=9000)
        for id in cluster.broker_addresses:
            cluster.add_broker(id, wait=False)
        cluster.await_brokers()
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
