"""`yakt observe` and the commands that read, against Apache's controllers and stock brokers: see scripts/suites/observe."""

import glob
import json
import os
import re
import subprocess
import sys
from typing import Any

from harness import clients
from harness.certificates import Authority
from harness.cluster import free_address
from harness.node import YAKT, open_http, operator_login
from harness.process import Process
from harness.progress import note, until
from harness.secured_cluster import AUTHORIZER, PLAIN, SCRAM
from harness.stock import (
    JAVA,
    NEWEST,
    Server,
    StockCluster,
    directory_id,
    environment_of,
    format_with_kafka,
    log_path,
    older_version,
)

RELEASES = ["3.9", "4.0", "4.1", "4.2", "4.3"]
PASSWORD = "observer-secret"
# What controllers log without an observer, too: a request of a Kafka server that meets an election, and pauses of a busy
# machine. The client ids of YAKt are no numbers.
OWN_ERRORS = r"error handling request .*clientId=\d+,|Exceptionally slow controller event|channel manager timed out"
# The controllers take a snapshot after each few records, and delete the log before it at their next check, once a minute.
SHORT_LOG = {
    "metadata.log.max.record.bytes.between.snapshots": 2000,
    "metadata.log.segment.ms": 2000,
    "metadata.max.retention.bytes": 1000,
}


class ObservedCluster(StockCluster):
    """Apache's controllers and brokers of one version, and an observer."""

    def __init__(self, name: str, size: int, version: str | None = None) -> None:
        super().__init__(name, size, size)
        self.version = version
        # Keys of all servers, of the controllers alone, and options of all yakt commands.
        self.shared_keys: dict[str, object] = {}
        self.controller_keys: dict[str, object] = {}
        self.login: list[str] = []
        self.observer_http = free_address()
        self.observer: Process | None = None
        self.tail: Process | None = None

    def __exit__(self, *error: object) -> None:
        for process in filter(None, [self.observer, self.tail]):
            process.ensure_stopped()
        super().__exit__(*error)

    def common(self) -> dict[str, object]:
        return super().common() | self.shared_keys

    def settle(self) -> None:
        """Each step waits for what it needs."""

    def begin(self) -> None:
        is_static = "controller.quorum.voters" in self.shared_keys
        voters = ",".join(f"{id}@{address}:{directory_id(id)}" for id, address in self.controller_addresses.items())
        for id, address in self.controller_addresses.items():
            own = {"process.roles": "controller", "node.id": id, "listeners": f"CONTROLLER://{address}"}
            path = self.write(str(id), self.common() | own | {"log.dirs": self.disk(id)} | self.controller_keys)
            format_with_kafka(path, self.id, *([] if is_static else ["--initial-controllers", voters]), version=self.version)
            command = [*JAVA, "-Xmx256m", "kafka.Kafka", path]
            self.controllers[id] = Server(f"{self.name}-{id}", command, "Kafka Server started", environment_of(self.version))
        for controller in self.controllers.values():
            controller.start(wait=False)
        for id in self.broker_addresses:
            self.add_broker(id, wait=False, version=self.version)
        self.await_brokers()

    def use_static_voters(self) -> None:
        self.shared_keys |= {"controller.quorum.bootstrap.servers": None, "controller.quorum.voters": self.static_voters()}

    def tool(self, name: str, arguments: str) -> str:
        return self.tools(f"{name} --bootstrap-server {self.broker_addresses[1]} {arguments}")

    def yakt(self, *words: str, status: int = 0) -> str:
        """Runs a command at the controllers, and returns all that it prints."""
        command = [YAKT, *words, self.at_controllers, *self.login]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == status, (command, done.returncode, done.stdout, done.stderr)
        return done.stdout + done.stderr

    def expect_output(self, expected: str, *words: str, status: int = 0) -> None:
        output = self.yakt(*words, status=status)
        assert expected in output, (words, expected, output)

    def start_observer(self, *arguments: str) -> None:
        keys = [f"metadata.log.dir={self.disk('observer')}", f"yakt.http.listeners=http://{self.observer_http}"]
        keys.append("metadata.log.max.record.bytes.between.snapshots=4000")
        command = [YAKT, "observe", *arguments, *(word for key in keys for word in ("--override", key))]
        self.observer = Process("the observer", command, log_path(f"{self.name}-observer"), "Ready: ")
        self.observer.start()

    def get(self, path: str) -> Any:
        with open_http(self.observer_http, path, headers=operator_login(self.disk("observer"))) as response:
            return json.load(response)

    def problems(self) -> list[str]:
        return [problem["name"] for problem in self.get("/v1/health")["problems"]]

    def described_by_kafka(self) -> dict[str, object]:
        topics = self.tool("kafka-topics", "--describe")
        pattern = r"Topic: (\S+)\s+Partition: (\d+)\s+Leader: (\S+)\s+Replicas: (\S+)\s+Isr: ([\d,]*)"
        quorum = self.tool("kafka-metadata-quorum", "describe --status")
        configs = self.tool("kafka-configs", "--describe --entity-type topics --entity-name orders")
        users = self.tool("kafka-configs", "--describe --entity-type users")
        return {
            "partitions": sorted((*row[:4], sorted(row[4].split(","))) for row in re.findall(pattern, topics)),
            "topic ids": dict(re.findall(r"Topic: (\S+)\s+TopicId: (\S+)", topics)),
            "leader": re.findall(r"Leader(?:Id|Epoch):\s+(\d+)", quorum),
            "configs": dict(re.findall(r"DYNAMIC_TOPIC_CONFIG:([^=]+)=([^,}]+)", configs)),
            "users": sorted(re.findall(r"SCRAM credential configs for user-principal '([^']+)'", users)),
        }

    def described_by_observer(self) -> dict[str, object]:
        def row(it: dict[str, Any]) -> tuple[object, ...]:
            leader = "none" if it["leader"] is None else str(it["leader"])
            return it["topic"], str(it["partition"]), leader, ",".join(map(str, it["replicas"])), sorted(map(str, it["isr"]))

        quorum = self.get("/v1/quorum")
        topics = {topic["name"]: self.get(f"/v1/topics/{topic['name']}") for topic in self.get("/v1/topics")["topics"]}
        return {
            "partitions": sorted(row(partition) for topic in topics.values() for partition in topic["partitions"]),
            "topic ids": {name: topic["id"] for name, topic in topics.items()},
            "leader": [str(quorum["leader"]), str(quorum["term"])],
            "configs": topics.get("orders", {}).get("config"),
            "users": sorted({user["user"] for user in self.get("/v1/users")["users"]}),
        }

    def expect_equal(self, moment: str) -> None:
        def is_equal() -> bool:
            kafka, observer = self.described_by_kafka(), self.described_by_observer()
            for key in (key for key in kafka if kafka[key] != observer[key]):
                note(f"{key} differ: Kafka has {kafka[key]}, the observer {observer[key]}")
            return kafka == observer and all(kafka.values())

        until(f"the observer equals Kafka's tools {moment}", is_equal, seconds=90, pause=1)
        note(f"{self.name}: the observer equals Kafka's tools {moment}")

    def change_metadata(self, name: str, retention_ms: int) -> None:
        clients.create_topic(self.broker_addresses[1], name, 4, len(self.running(self.brokers)))
        for kind, entity, config in [("topics", "orders", f"retention.ms={retention_ms}"), ("users", name, "SCRAM-SHA-256=[password=x]")]:
            output = self.tool("kafka-configs", f"--alter --entity-type {kind} --entity-name {entity} --add-config {config}")
            assert "Completed updating" in output, output

    def check_log_dump(self) -> None:
        """The dump has all committed records since the last snapshot, which can be none, and says where it begins."""
        committed_end = self.get("/v1/quorum")["high_watermark"]
        output = self.yakt("dump", "--log")
        warning = re.search(r"no changes before offset (\d+)", output)
        start = int(warning[1]) if warning else 0
        offsets = [json.loads(line)["offset"] for line in output.splitlines() if line.startswith("{")]
        end = start + len(offsets)
        assert offsets == list(range(start, end)) and end >= committed_end > 0, (committed_end, output)

    def check_commands(self) -> None:
        """The commands that read answer, and those that write refuse."""
        size = len(self.brokers)
        until("the cluster is healthy", lambda: not self.problems())
        status = json.loads(self.yakt("status", "--json"))
        assert (len(status["brokers"]), len(status["quorum"]["voters"]), status["partitions"]) == (size, size, 4), status
        assert status["observer"]["migration_obstacles"] == [], status
        self.expect_output('"name":"orders"', "dump")
        self.check_log_dump()
        assert self.yakt("diff", self.at_controllers) == ""
        accepted = ["--strict=false"] if size == 1 else []
        self.expect_output("This is advice", "can-stop", "1", "--wait", "60s", *accepted)
        rules = self.write("rules", {"large.partitions": "5.."})
        self.expect_output("Violations by existing topics: 1\n", "policy", "--file", rules)
        self.expect_output("Nothing was changed", "rebalance")
        if size == 3:
            self.expect_output("would be below min.insync.replicas", "can-stop", "1,2", status=2)
            self.expect_output("Metadata writes would be unavailable", "can-stop", "3001,3002", status=2)
            assert json.loads(self.yakt("replication-factor", "2", "--topic", "orders", "--json"))["partitions_left"] == 4
        for words in (["policy", "--file", rules], ["rebalance"], ["demote", "1"], ["decommission", "1"]):
            self.expect_output("docs/migrate.md", *words, "--yes", status=1)
        assert "yakt." not in self.yakt("dump")
        note(f"{self.name}: the commands that read answer, and those that write refuse")

    def check_controller_logs(self) -> None:
        for controller in self.controllers.values():
            with open(controller.log, errors="replace") as log:
                lines = log.readlines()
            assert any(" INFO " in line for line in lines), f"{controller.log} is not a log"
            errors = [line for line in lines if re.search(r"\] (ERROR|FATAL) ", line)]
            errors = [line for line in errors if not re.search(OWN_ERRORS, line)]
            assert not errors, f"{controller.name} logged: {errors[:3]}"
        note(f"{self.name}: no controller has logged an error")


def run_faults(cluster: ObservedCluster) -> None:
    """Changes beside failovers, a killed broker and a killed observer."""
    command = [YAKT, "tail", cluster.at_controllers, *cluster.login]
    tail = cluster.tail = Process("tail", command, log_path(f"{cluster.name}-tail"), "following Apache")
    tail.start()
    for number in range(2):
        leader = until("the observer knows the leader", lambda: cluster.get("/v1/quorum")["leader"])
        cluster.controllers[leader].kill()
        until("another controller leads", lambda killed=leader: cluster.get("/v1/quorum")["leader"] not in (None, killed))
        cluster.change_metadata(f"failover-{number}", 1000 + number)
        cluster.expect_equal(f"after controller {leader} was killed")
        until("the observer reports the controller", lambda: "offline_controllers" in cluster.problems())
        cluster.expect_output("controller is down", "status", status=2)
        tail.wait_line(f"failover-{number}")
        cluster.controllers[leader].start()
        until("the cluster is healthy", lambda: not cluster.problems())
    tail.kill()

    before = cluster.get("/v1/quorum")["high_watermark"]
    clients.delete_topic(cluster.broker_addresses[1], "failover-0")
    cluster.brokers[3].kill()
    until("the observer reports the broker", lambda: "fenced_brokers" in cluster.problems())
    cluster.expect_equal("after a broker was killed")
    cluster.expect_output("would be below min.insync.replicas", "can-stop", "1", status=2)

    cluster.observer.kill()
    cluster.change_metadata("unobserved", 2000)
    cluster.observer.start()
    cluster.expect_equal("after it was killed")
    # Only controllers with SHORT_LOG can have deleted these records.
    if cluster.get("/v1/cluster")["observer"]["gap"] is None:
        assert cluster.get(f"/v1/topics/failover-0?at={before}")["name"] == "failover-0"
        assert len(cluster.get("/v1/audit?action=topic.create&topic=unobserved")["entries"]) == 1
    else:
        assert SHORT_LOG.keys() <= cluster.controller_keys.keys()


def check_cut_off(cluster: ObservedCluster) -> None:
    for controller in cluster.controllers.values():
        controller.pause()
    until("the observer says that it is cut off", lambda: "stale_observer" in cluster.problems())
    assert re.search(r"is \d+ s old", cluster.get("/v1/health")["problems"][0]["summary"])
    for controller in cluster.controllers.values():
        controller.resume()
    until("the observer is up to date", lambda: "stale_observer" not in cluster.problems())
    note(f"{cluster.name}: the observer says how old its state is while it is cut off")


def run_plain() -> None:
    with ObservedCluster("plain", 3) as cluster:
        cluster.controller_keys = dict(SHORT_LOG)
        cluster.begin()
        cluster.change_metadata("orders", 999)
        # It learns the other controllers from this one.
        cluster.start_observer(cluster.controller_addresses[3001])
        cluster.expect_equal("at its start")
        assert cluster.get("/v1/cluster")["cluster_id"] == cluster.id
        cluster.check_commands()
        run_faults(cluster)
        assert {observer["id"] for observer in cluster.get("/v1/quorum")["observers"]} <= set(cluster.brokers)

        end = cluster.get("/v1/quorum")["high_watermark"]
        cluster.observer.kill()
        cluster.change_metadata("in-the-gap", 3000)

        def has_deleted_log() -> bool:
            segments = [glob.glob(f"{cluster.disk(id)}/__cluster_metadata-0/*.log") for id in cluster.controllers]
            return all(int(os.path.basename(min(paths))[:-4]) > end + 20 for paths in segments)

        until("the controllers have deleted their old log", has_deleted_log, pause=1)
        cluster.observer.start()
        cluster.expect_equal("after a gap")
        gap = cluster.get("/v1/cluster")["observer"]["gap"]
        assert end <= gap["from"] < gap["to"], gap
        cluster.check_controller_logs()
        check_cut_off(cluster)


def run_secured() -> None:
    with ObservedCluster("secured", 3) as cluster:
        authority = Authority(os.path.join(cluster.folder, "certificates"))
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": authority.file}
        cluster.use_static_voters()
        # Apache's controllers cannot log in to each other with SCRAM.
        cluster.shared_keys |= trust | {
            "listener.security.protocol.map": "CONTROLLER:SASL_SSL,PLAINTEXT:PLAINTEXT",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": authority.sign("node", "/CN=node"),
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": f'{PLAIN} username="node" password="word" user_node="word";',
            "authorizer.class.name": AUTHORIZER,
            "super.users": "User:node;User:ANONYMOUS",
        }
        cluster.controller_keys = {
            "listener.name.controller.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": f"{SCRAM};",
        }
        cluster.begin()
        cluster.change_metadata("orders", 999)
        credential = f"SCRAM-SHA-512=[password={PASSWORD}]"
        cluster.tool("kafka-configs", f"--alter --entity-type users --entity-name observer --add-config {credential}")
        allow = "--add --allow-principal User:observer --cluster --operation"
        cluster.tool("kafka-acls", f"{allow} ClusterAction --operation Describe")
        login = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512"}
        login["sasl.jaas.config"] = f'{SCRAM} username="observer" password="{PASSWORD}";'
        cluster.login = ["--command-config", cluster.write("client", login | trust)]

        # These two permissions suffice, if the cluster id is given.
        cluster.start_observer(cluster.controller_addresses[3001], *cluster.login, "--cluster-id", cluster.id)
        cluster.expect_equal("at its start")
        assert [acl["principal"] for acl in cluster.get("/v1/acls")["acls"]] == ["User:observer"] * 2
        cluster.expect_output('"name":"orders"', "dump")
        cluster.tool("kafka-acls", f"{allow} Alter")
        cluster.check_commands()
        run_faults(cluster)

        cluster.observer.kill()
        cluster.start_observer(os.path.join(cluster.folder, "1.properties"))
        cluster.expect_equal("with the properties of a broker")
        cluster.check_controller_logs()


def run_release(release: str) -> None:
    version = None if release == NEWEST else older_version(release)
    with ObservedCluster(f"kafka-{release}", 1, version) as cluster:
        if release == "3.9":
            cluster.use_static_voters()
        cluster.begin()
        cluster.start_observer(cluster.at_controllers)
        cluster.change_metadata("orders", 999)
        cluster.expect_equal("after changes")
        cluster.check_commands()
        cluster.check_controller_logs()


if __name__ == "__main__":
    for scenario in sys.argv[1:] or ["plain", "secured", *RELEASES]:
        if scenario == "plain":
            run_plain()
        elif scenario == "secured":
            run_secured()
        elif scenario in [*RELEASES, NEWEST]:
            run_release(scenario)
        else:
            sys.exit(f"observe: the release must be one of {', '.join([*RELEASES, NEWEST])}")
    print("observe: passed")
