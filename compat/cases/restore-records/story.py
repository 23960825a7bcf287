"""Broker 2 has two disks, and is away while topics are deleted. Nothing that it has may become unreadable."""

import os
import re

import clients
from restoring import RECORDS, Restoring
from stock import say

TOPICS = ("away", "returned", "emptied", "early")


def main() -> None:
    with Restoring("restored", controllers=1, brokers=2) as cluster:
        cluster.add_controllers()
        disks = ",".join(os.path.join(cluster.folder, name) for name in ("2", "2-more"))
        cluster.add_broker(1, wait=False)
        cluster.add_broker(2, log_dirs=disks)
        for topic in TOPICS:
            cluster.fill(topic)
        cluster.yakt("backup", cluster.at_controllers, "-o", "backups")
        cluster.brokers[2].terminate()
        for topic in TOPICS[:3]:
            clients.delete_topic(cluster.broker_addresses[1], topic)
        # The newest backup is taken after the mistake.
        cluster.yakt("backup", cluster.at_controllers, "-o", "backups")

        say("restored while the broker is away")
        said = cluster.restore("--topic", "away")
        say(f"  the broker is named: {'Broker 2 may still have records of away:' in said}")
        cluster.start_broker(2)
        cluster.tell("away")

        say("restored after the broker has returned")
        said = cluster.restore("--topic", "returned")
        say(f"  refused, since the broker has the records: {'broker 2 still has records of returned' in said}")
        cluster.restore("--topic", "emptied", "--empty")
        cluster.tell("emptied")
        cluster.brokers[2].terminate()
        cluster.restore("--topic", "returned")
        clients.delete_topic(cluster.broker_addresses[1], "early")
        shown = cluster.strays(2, "--separate")
        states = re.findall(r"(?m)^  (\S+)-\d+  id .*: (can(?:not)? be restored[^:]*)", shown)
        for name, state in sorted(set(states)):
            say(f"  {name}: {state}")
        cluster.start_broker(2)
        cluster.tell("returned", "emptied", "emptied-stray-2", "early")

        say("deleted and restored once more, while all brokers run")
        clients.delete_topic(cluster.at_brokers, "away")
        cluster.restore("--topic", "away")
        cluster.tell("away")
        assert clients.produce(cluster.at_brokers, "away", range(RECORDS)) == RECORDS
        cluster.tell("away")
        cluster.check_brokers()


main()
