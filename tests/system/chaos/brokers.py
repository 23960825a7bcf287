"""Runs stock Apache Kafka brokers in a chaos run. A producer and a consumer track every record through all faults.

The code that they run comes from `harness.stock` and `harness.clients`; `scripts/suites/chaos` sets the variables that it needs.
"""

import os

from harness import clients, network, stock
from harness.namespaces import namespace
from harness.progress import until
from harness.shim import ShimControl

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


class Broker(stock.Server):
    """A broker on a host of its own, with what the nemesis can do to it."""

    def __init__(self, host, id, cluster):
        self.host, self.id = host, id
        self.address = f"{network.address(host)}:{PORT}"
        properties = COMMON | {
            "process.roles": "broker",
            "node.id": id,
            "controller.quorum.bootstrap.servers": ",".join(node.kafka for node in cluster.nodes),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.address}",
            "log.dirs": os.path.join(cluster.folder, f"broker-{id}"),
            "log.cleaner.dedupe.buffer.size": 10485760,
        }
        path = cluster.write(f"broker-{id}", properties)
        stock.format_node(path, cluster.id, os.environ)
        inside = ["ip", "netns", "exec", namespace(host)]
        if cluster.uses_names:
            inside += ShimControl(os.path.join(cluster.folder, f"broker-{id}.orders")).command_prefix
        command = [*inside, *stock.JAVA, "-Xmx320m", "kafka.Kafka", path]
        super().__init__(f"broker-{id}", command, "Kafka Server started", os.environ)

    def start(self, wait: bool = False) -> None:
        super().start(wait)

    def kill(self) -> None:
        if self.paused:
            self.resume()
        super().kill()

    def forbidden_log_line(self):
        """A line of its log that no controller may make it write."""
        with open(self.log, errors="replace") as log:
            return next((line for line in log if stock.FORBIDDEN.search(line)), None)


class Brokers:
    """All brokers, and the tracking of records."""

    def __init__(self, cluster):
        first_host = len(cluster.nodes) + 1
        self.all = [Broker(first_host + n, FIRST_BROKER_ID + n, cluster) for n in range(BROKERS)]
        for broker in self.all:
            broker.start()
        for broker in self.all:
            broker.wait_up()
        self.addresses = ",".join(broker.address for broker in self.all)
        clients.create_topic(self.addresses, TOPIC, PARTITIONS, BROKERS)
        self.verifier = clients.RecordVerifier(self.addresses, TOPIC)
        self.verifier.wait_for_progress()

    def heal(self):
        for broker in self.all:
            if broker.is_started() and broker.paused:
                broker.resume()
            elif not broker.is_started():
                broker.start()

    def ended_by_themselves(self):
        return [broker.id for broker in self.all if broker.exit_status() is not None]

    def whole(self):
        """Whether every partition has a leader and all its replicas in sync."""
        found = clients.described(clients.admin(self.addresses), TOPIC).values()
        return len(found) == PARTITIONS and all(it.leader >= 0 and len(it.isrs) == BROKERS for it in found)

    def end(self, note):
        """What went wrong, as sentences."""
        until("all replicas are in sync again", self.whole, WHOLE_SECONDS)
        self.verifier.wait_for_progress()
        problems = self.verifier.close()
        note(f"stock brokers: {len(self.verifier.acknowledged)} records acknowledged, {len(self.verifier.read)} read; all in sync")
        for broker in self.all:
            line = broker.forbidden_log_line()
            if line:
                problems.append(f"broker {broker.id} said: {line.strip()}")
            broker.kill()
        return problems
