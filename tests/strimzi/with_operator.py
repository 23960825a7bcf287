"""The steps of the manual with Strimzi's own operator and scripts: run by scripts/suites/strimzi --operator."""

import os
import re
import sys

from containers import CLUSTER, SPACE, Image, address, read, set_names
from control_plane import CORE, STRIMZI, ControlPlane
from generated_config import BROKER, CLIENT_PORT, host, pod_name
from kubelet import Kubelet, RunningPod
from migration import GUARD
from records import Records

from harness.namespaces import Net
from harness.progress import note, until
from harness.stock import RUN

STOCK_IMAGE, YAKT_IMAGE = "quay.io/strimzi/kafka:1.2.0-kafka-4.3.1", "example.com/kafka:1.2.0-kafka-4.3.1-yakt"
KAFKA, POOL = f"{STRIMZI}/kafkas/{CLUSTER}", f"{STRIMZI}/kafkanodepools/controllers"
POD_SET = f"/apis/core.strimzi.io/v1/namespaces/{SPACE}/strimzipodsets/{CLUSTER}-controllers"
IDS = range(6)
OPERATOR_LOG = os.path.join(RUN, "operator.log")
RECONCILED = re.compile(r"(#\d+\(\w+\) Kafka\(\S+\): )Kafka \S+ will be checked.*?\1reconciled", re.DOTALL)


def migration_variable(target: str | None) -> dict:
    variables = target and [{"name": "MIGRATE_CONTROLLERS_TO", "value": target}]
    return {"template": {"kafkaContainer": {"env": variables or []}}}


class Strimzi:
    """A cluster of one broker and three controllers, with clients."""

    def __init__(self, image: str | None, target: str | None = None):
        net = Net(1, len(IDS))
        services = {f"{CLUSTER}-kafka-{name}.{SPACE}.svc": address(BROKER) for name in ("bootstrap", "brokers")}
        names = {host(id): address(id) for id in IDS} | services
        names |= {f"{name}.cluster.local": address for name, address in names.items()}
        set_names(RUN, names | {pod_name(id): address(id) for id in IDS})
        kafka = os.environ["STRIMZI_KAFKA"]
        stock = Image.of(kafka, os.path.join(kafka, "libs"), os.path.join(RUN, "stock"))
        self.api, self.changed_at = ControlPlane(), 0
        self.api.start_operator()
        self.kubelet = Kubelet(self.api, net, {STOCK_IMAGE: stock, YAKT_IMAGE: stock.with_yakt(os.path.join(RUN, "yakt"))})
        storage = {"type": "jbod", "volumes": [{"id": 0, "type": "persistent-claim", "size": "1Gi"}]}
        self.create("KafkaNodePool", "brokers", {"replicas": 1, "roles": ["broker"], "storage": storage}, "[0]")
        controllers = {"replicas": 3, "roles": ["controller"], "storage": storage, **migration_variable(target)}
        self.create("KafkaNodePool", "controllers", controllers, "[1-5]")
        spec = {
            "version": "4.3.1",
            "metadataVersion": "4.2-IV1",
            "listeners": [{"name": "plain", "port": CLIENT_PORT, "type": "internal", "tls": False}],
            "authorization": {"type": "simple", "superUsers": ["ANONYMOUS"]},
            "config": {"offsets.topic.replication.factor": 1, "offsets.topic.num.partitions": 1},
        }
        self.create("Kafka", CLUSTER, {"kafka": spec | ({"image": image} if image else {})})
        self.wait_until_reconciled()
        self.records = Records(f"{host(BROKER)}:{CLIENT_PORT}")
        self.records.after("a new cluster")

    def create(self, kind: str, name: str, spec: dict, ids: str | None = None) -> None:
        metadata = {"name": name, "labels": {"strimzi.io/cluster": CLUSTER}}
        metadata |= {"annotations": {"strimzi.io/next-node-ids": ids}} if ids else {}
        self.api.create({"apiVersion": "kafka.strimzi.io/v1", "kind": kind, "metadata": metadata, "spec": spec})

    def patch(self, path: str, spec: dict) -> None:
        self.api.call("PATCH", path, {"spec": spec})
        self.changed_at = len(read(OPERATOR_LOG))

    def annotate(self, path: str, annotation: str) -> None:
        self.api.call("PATCH", path, {"metadata": {"annotations": {f"strimzi.io/{annotation}": "true"}}})
        self.changed_at = len(read(OPERATOR_LOG))

    def starts(self) -> list[int]:
        """How many pods there have been for each controller."""
        return [self.kubelet.starts.count(pod.name) for pod in self.controllers()]

    def pod(self, id: int) -> RunningPod:
        return self.kubelet.pods[pod_name(id)]

    def controllers(self) -> list[RunningPod]:
        return [self.pod(id) for id in range(1, self.api.call("GET", POOL)["spec"]["replicas"] + 1)]

    def wait_until_reconciled(self) -> dict:
        """Until a reconciliation has succeeded that began after the last change. Returns the status of the cluster."""

        def has_succeeded() -> bool:
            return RECONCILED.search(read(OPERATOR_LOG), self.changed_at) is not None

        until("the cluster is reconciled", has_succeeded, seconds=900, pause=1)
        return self.api.call("GET", KAFKA)["status"]

    def wait_for_one(self, text: str) -> RunningPod:
        has_printed = lambda pod: pod.container and text in pod.container.output()
        return until(f"a controller prints {text!r}", lambda: next(filter(has_printed, self.controllers()), None), pause=1)

    def delete_others(self, first: RunningPod) -> None:
        for pod in self.controllers():
            if pod.id != first.id:
                self.api.call("DELETE", pod.path)

    def check_controllers_run(self, program: str) -> None:
        for pod in self.controllers():
            assert program in pod.container.run("ps", "-e", "-o", "comm=").stdout.split(), pod.name

    def quorum_tool(self, *words: str) -> str:
        tool = ["/opt/kafka/bin/kafka-metadata-quorum.sh", "--bootstrap-server", f"{host(BROKER)}:{CLIENT_PORT}"]
        ended = self.pod(BROKER).container.run(*tool, *words)
        assert ended.returncode == 0, ended
        return ended.stdout

    def voters(self) -> dict[int, str]:
        """With their directory ids."""
        rows = [line.split() for line in self.quorum_tool("describe", "--replication").splitlines()]
        return {int(row[0]): row[1] for row in rows if row and row[-1] in ("Leader", "Follower")}

    def close(self) -> None:
        assert self.pod(BROKER).restarts == 0
        self.records.close(os.path.join(RUN, "claims", f"data-0-{pod_name(BROKER)}"))


def new(strimzi: Strimzi) -> None:
    strimzi.check_controllers_run("yakt")
    status = strimzi.pod(1).container.run("/opt/yakt/yakt", "status", "/tmp/strimzi.properties")
    assert status.returncode == 0, status
    strimzi.patch(KAFKA, {"kafka": {"metadataVersion": "4.3-IV0", "config": {"log.retention.ms": 86_400_000}}})
    assert strimzi.wait_until_reconciled()["kafkaMetadataVersion"] == "4.3-IV0"
    # The operator compares the configurations once more.
    strimzi.patch(KAFKA, {})
    strimzi.wait_until_reconciled()
    assert strimzi.starts() == [1] * 3, strimzi.kubelet.starts
    strimzi.records.after("a dynamic key and metadata.version, without a restart")
    strimzi.patch(KAFKA, {"kafka": {"config": {"controller.quorum.fetch.timeout.ms": 3000}}})
    strimzi.wait_until_reconciled()
    assert strimzi.starts() == [2] * 3, strimzi.kubelet.starts
    strimzi.records.after("a read-only key, with one restart of each controller")


def new_ca(strimzi: Strimzi) -> None:
    strimzi.annotate(f"{CORE}/secrets/{CLUSTER}-cluster-ca", "force-replace")
    strimzi.wait_until_reconciled()
    # For the trust in the new CA, and for new certificates.
    assert min(strimzi.starts()) >= 3, strimzi.kubelet.starts
    strimzi.records.after("a new key of the cluster CA")


def scale(strimzi: Strimzi) -> None:
    strimzi.patch(POOL, {"replicas": 5})
    strimzi.wait_until_reconciled()
    strimzi.records.after("three controllers become five")
    voters = strimzi.voters()
    for id in (5, 4):
        strimzi.quorum_tool("remove-controller", f"--controller-id={id}", f"--controller-directory-id={voters[id]}")
    strimzi.patch(POOL, {"replicas": 3})
    strimzi.wait_until_reconciled()
    before = strimzi.starts()
    strimzi.annotate(POD_SET, "manual-rolling-update")
    strimzi.wait_until_reconciled()
    assert strimzi.starts() == [count + 1 for count in before], strimzi.kubelet.starts
    assert sorted(strimzi.voters()) == [1, 2, 3]
    strimzi.records.after("five controllers become three, and are restarted")


def migrate(strimzi: Strimzi, program: str) -> None:
    first = strimzi.wait_for_one("is ready for the migration")
    strimzi.records.after("two controllers serve while the first one waits")
    assert len(strimzi.kubelet.starts) == 5, strimzi.kubelet.starts
    strimzi.delete_others(first)
    note("the other controller pods are deleted")
    strimzi.wait_for_one("Its old files are in")
    strimzi.records.after("the new controllers serve")
    strimzi.wait_until_reconciled()
    strimzi.check_controllers_run(program)
    strimzi.records.after("the operator has finished")


def to_yakt(strimzi: Strimzi) -> None:
    strimzi.patch(KAFKA, {"kafka": {"image": YAKT_IMAGE}})
    migrate(strimzi, "yakt")
    starts = len(strimzi.kubelet.starts)
    strimzi.patch(KAFKA, {"kafka": {"image": None}})
    refused = strimzi.wait_for_one(GUARD)
    until("it has failed twice", lambda: refused.restarts >= 2)
    strimzi.records.after("Strimzi's image is refused by one controller")
    assert len(strimzi.kubelet.starts) == starts + 1, strimzi.kubelet.starts
    strimzi.patch(KAFKA, {"kafka": {"image": YAKT_IMAGE}})
    strimzi.wait_until_reconciled()
    strimzi.check_controllers_run("yakt")
    strimzi.records.after("the image is set again")


def to_kafka(strimzi: Strimzi) -> None:
    strimzi.patch(POOL, migration_variable("kafka"))
    migrate(strimzi, "java")
    strimzi.patch(KAFKA, {"kafka": {"image": None}})
    strimzi.wait_until_reconciled()
    assert {pod.definition["image"] for pod in strimzi.controllers()} == {STOCK_IMAGE}
    strimzi.records.after("all pods run Strimzi's image")


SCENARIOS = {"new": new, "new-ca": new_ca, "scale": scale, "to-yakt": to_yakt, "to-kafka": to_kafka}

if __name__ == "__main__":
    cluster = Strimzi(None, "yakt") if sys.argv[1] == "to-yakt" else Strimzi(YAKT_IMAGE)
    SCENARIOS[sys.argv[1]](cluster)
    cluster.close()
