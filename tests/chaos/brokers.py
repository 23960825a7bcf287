"""Runs stock Apache Kafka brokers in a chaos run. A producer and a consumer track every record through all faults.

The code that they run comes from `harness.stock` and `harness.clients`; `scripts/suites/chaos` sets the variables that it needs.
"""

import os

from harness import clients, network, stock
from harness.namespaces import namespace

BROKERS, FIRST_BROKER_ID, PORT = 3, 11, 9092
TOPIC, PARTITIONS, IN_SYNC_MIN = "account", 6, 2
# Until all replicas are in sync again at the end; a broker that was killed last needs its time to start.
WHOLE_SECONDS = 180
# For both sides: small, and a broker that is away for the longest of faults is fenced.
COMMON = {
    "offsets.topic.num.partitions": 5,
    "offsets.topic.replication.factor": 3,
    "broker.session.timeout.ms": 5000,
    "min.insync.replicas": IN_SYNC_MIN,
}


class Broker:
    """A broker on a host of its own, with what the nemesis can do to it."""

    def __init__(self, host, id, cluster, directory):
        self.host, self.id = host, id
        self.address = f"{network.address(host)}:{PORT}"
        properties = COMMON | {
            "process.roles": "broker",
            "node.id": id,
            "controller.quorum.bootstrap.servers": ",".join(node.kafka for node in cluster.nodes),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.address}",
            "log.dirs": os.path.join(directory, f"broker-{id}"),
            "log.cleaner.dedupe.buffer.size": 10485760,
        }
        path = os.path.join(directory, f"broker-{id}.properties")
        with open(path, "w") as file:
            file.writelines(f"{key}={value}\n" for key, value in properties.items())
        stock.format_it(path, cluster.nodes[0].cluster_id, os.environ)
        inside = ["ip", "netns", "exec", namespace(host)]
        command = [*inside, *stock.JAVA, "-Xmx320m", "kafka.Kafka", path]
        self.server = stock.Server(f"broker-{id}", command, "Kafka Server started", os.environ)

    @property
    def paused(self):
        return self.server.frozen

    def runs(self):
        return self.server.process is not None

    def start(self):
        self.server.start(wait=False)

    def kill(self):
        if self.paused:
            self.resume()
        self.server.kill()

    def pause(self):
        self.server.freeze()

    def resume(self):
        self.server.thaw()

    def complaint(self):
        """A line of its log that no controller may make it write."""
        with open(self.server.log, errors="replace") as log:
            return next((line for line in log if stock.FORBIDDEN.search(line)), None)


class Brokers:
    """All brokers, and the tracking of records."""

    def __init__(self, cluster, directory):
        first_host = len(cluster.nodes) + 1
        self.all = [Broker(first_host + n, FIRST_BROKER_ID + n, cluster, directory) for n in range(BROKERS)]
        for broker in self.all:
            broker.start()
        for broker in self.all:
            broker.server.wait_up()
        addresses = ",".join(broker.address for broker in self.all)
        clients.create_topic(addresses, TOPIC, PARTITIONS, BROKERS)
        self.admin = clients.admin(addresses)
        self.account = clients.Account(addresses, TOPIC)
        self.account.goes_on()

    def heal(self):
        for broker in self.all:
            if broker.runs() and broker.paused:
                broker.resume()
            elif not broker.runs():
                broker.start()

    def ended_by_themselves(self):
        return [broker.id for broker in self.all if broker.runs() and broker.server.process.poll() is not None]

    def whole(self):
        """Whether every partition has a leader and all its replicas in sync."""
        found = clients.described(self.admin, TOPIC).values()
        return len(found) == PARTITIONS and all(it.leader >= 0 and len(it.isrs) == BROKERS for it in found)

    def end(self, note):
        """What went wrong, as sentences."""
        stock.until("all replicas are in sync again", self.whole, WHOLE_SECONDS)
        self.account.goes_on()
        problems = self.account.close()
        note(f"stock brokers: {len(self.account.acknowledged)} records acknowledged, {len(self.account.read)} read; all in sync")
        for broker in self.all:
            complaint = broker.complaint()
            if complaint:
                problems.append(f"broker {broker.id} said: {complaint.strip()}")
            broker.kill()
        return problems
