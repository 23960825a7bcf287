"""Kafka's migration from ZooKeeper, the migration to YAKt, and "Upgrade from 3.9" in docs/compatibility.md.

Records are written in every phase, and all of them are read in the next ones.
"""

import re
import subprocess

from confluent_kafka import KafkaException

from harness import clients, ports
from harness.migration_cluster import MigrationCluster
from harness.node import YAKT
from harness.progress import note, say, until
from harness.stock import JAVA, NEWEST, Server, environment_of, format_with_kafka, older_version

BROKER, CONTROLLER = 1, 3001
RECORDS_PER_PHASE = 300
TOPICS = {
    "orders": {},
    "small-segments": {"segment_bytes": 100_000},
    "old-keys": {"message_format_version": "2.8", "cleanup_policy": "delete,delete"},
}


class FromZooKeeper(MigrationCluster):
    """One ZooKeeper server, one broker and one controller."""

    version = older_version("3.9")

    def __init__(self) -> None:
        super().__init__("zookeeper", controllers=1, brokers=1)
        self.voters = f"{CONTROLLER}@{self.at_controllers}"
        self.written = 0
        port = ports.take()
        self.in_zookeeper_mode = {"zookeeper.connect": f"127.0.0.1:{port}", "inter.broker.listener.name": "PLAINTEXT"}
        self.in_migration = self.in_zookeeper_mode | {"zookeeper.metadata.migration.enable": "true"}
        properties = {"clientPort": port, "clientPortAddress": "127.0.0.1", "admin.enableServer": "false"}
        path = self.write("zookeeper", properties | {"dataDir": self.disk("zookeeper")})
        command = [*JAVA, "-Xmx128m", "org.apache.zookeeper.server.ZooKeeperServerMain", path]
        self.zookeeper = Server(f"{self.name}-server", command, "binding to port", environment_of(self.version))

    def __exit__(self, *error: object) -> None:
        self.zookeeper.ensure_stopped()
        super().__exit__(*error)

    def restart_broker(self, properties: dict) -> None:
        if BROKER in self.brokers:
            self.brokers[BROKER].terminate()
        own = {
            "listeners": f"PLAINTEXT://{self.at_brokers}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": self.disk(BROKER),
            "log.cleaner.dedupe.buffer.size": 10485760,
            "offsets.topic.replication.factor": 1,
            "offsets.topic.num.partitions": 5,
        }
        command = [*JAVA, "-Xmx320m", "kafka.Kafka", self.write(str(BROKER), own | properties)]
        up = r"KafkaServer id=1\] started|Kafka Server started"
        self.brokers[BROKER] = Server(f"{self.name}-{BROKER}", command, up, environment_of(self.version))
        self.brokers[BROKER].start()

    def restart_controller(self, properties: dict) -> None:
        protocols = {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT"}
        path = self.write("apache", self.of_controller(CONTROLLER, "apache") | protocols | properties)
        if CONTROLLER in self.controllers:
            self.controllers[CONTROLLER].terminate()
        else:
            format_with_kafka(path, self.id, version=self.version)
        self.controllers[CONTROLLER] = self.apache_controller("apache", path)
        self.controllers[CONTROLLER].start()
        self.epoch_and_high_watermark()

    def count_records(self, phase: str) -> None:
        values = range(self.written, self.written + RECORDS_PER_PHASE)
        self.written += RECORDS_PER_PHASE
        for topic in TOPICS:
            assert clients.produce(self.at_brokers, topic, values) == len(values), topic
            read = sorted(int(it) for part in clients.read_all(self.at_brokers, topic).values() for it in part)
            assert read == list(range(self.written)), f"{topic} has {len(read)} of {self.written} records"
        say(f"{phase}: each topic has its {self.written} records")

    def check_migration(self) -> None:
        path = self.write("check", self.of_controller(CONTROLLER, "yakt"))
        words = [YAKT, "take-over", "-c", path, "--from", self.disk(f"apache-{CONTROLLER}"), "--check"]
        done = subprocess.run(words, check=False, capture_output=True, text=True, timeout=60)
        warnings = [line for line in done.stdout.splitlines() if line.startswith("Warning")]
        say(f"  --check ends with status {done.returncode}: " + " ".join([*warnings, *done.stderr.splitlines()]))

    def say_problems(self) -> None:
        problems = self.http_json(CONTROLLER, "/v1/health")["problems"]
        say(f"  topics that block the upgrade: {[it['objects'] for it in problems if it['object_type'] == 'topic']}")

    def alter(self, topic: str, key: str, value: str | None) -> None:
        try:
            clients.alter(self.at_brokers, "TOPIC", topic, key, value)
            say(f"  {topic}, {key}={value}: accepted")
        except KafkaException as failure:
            say(f"  {topic}, {key}={value}: {failure.args[0].str()}")


def leave_zookeeper(cluster: FromZooKeeper) -> None:
    cluster.zookeeper.start()
    cluster.restart_broker(cluster.in_zookeeper_mode | {"broker.id": BROKER})
    admin = clients.admin(cluster.at_brokers)
    cluster.id = admin.list_topics(timeout=60).cluster_id
    for topic, configs in TOPICS.items():
        new = clients.NewTopic(topic, 2, 1, config=clients.dotted(configs))
        until(f"{topic} is created", lambda new=new: clients.is_created(admin, new, again=True))
    cluster.count_records("in ZooKeeper mode")

    cluster.restart_controller(cluster.in_migration)
    say("the controller waits for the broker")
    cluster.check_migration()
    cluster.restart_broker(cluster.common() | cluster.in_migration | {"broker.id": BROKER})
    cluster.controllers[CONTROLLER].wait_line("Completed migration of metadata")
    cluster.count_records("the controller writes to ZooKeeper")
    cluster.check_migration()
    cluster.restart_broker(cluster.common() | {"process.roles": "broker", "node.id": BROKER})
    cluster.count_records("the broker is in KRaft mode")
    cluster.check_migration()
    cluster.restart_controller({})
    cluster.zookeeper.terminate()
    cluster.settle()
    cluster.count_records("the migration is finalized")
    cluster.check_migration()


def upgrade(cluster: FromZooKeeper) -> None:
    cluster.say_problems()
    cluster.alter("small-segments", "retention.ms", "86400000")
    cluster.alter("small-segments", "segment.bytes", None)
    cluster.say_problems()
    cluster.replace_broker(BROKER)
    cluster.count_records(f"the broker runs {NEWEST}")
    cluster.alter("small-segments", "segment.bytes", "100000")
    cluster.alter("old-keys", "retention.ms", "86400000")
    features = f"kafka-features --bootstrap-server {cluster.at_brokers}"
    note(cluster.tools(f"{features} upgrade --release-version {NEWEST}"))
    cluster.settle()
    level = re.search(r"Feature: metadata.version\s.*FinalizedVersionLevel: (\S+)", cluster.tools(f"{features} describe"))
    cluster.replace_broker(BROKER)
    cluster.count_records(f"after a restart at metadata.version {level[1]}")


with FromZooKeeper() as from_zookeeper:
    leave_zookeeper(from_zookeeper)
    described = from_zookeeper.described()
    from_zookeeper.to_yakt()
    from_zookeeper.settle()
    assert "old-keys" in described and described == from_zookeeper.described(), described
    from_zookeeper.count_records("with YAKt")
    upgrade(from_zookeeper)
    from_zookeeper.check_kept({})
    from_zookeeper.check_brokers()
