"""A cluster of two brokers and three controllers under Strimzi's operator, with the names that the manual uses."""

import json
import os
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

import cluster
from cluster import Namespace
from records import Records

KAFKA, POOL = "kafka/my-cluster", "kafkanodepool/controllers"
LABELS = {"strimzi.io/cluster": "my-cluster"}
BEGUN_AND_ENDED = re.compile(r"(#\d+\(\w+\) Kafka\(\S+\): )Kafka \S+ will be checked.*?\1reconciled", re.DOTALL)
# A new key of the CA takes three restarts of each pod in one reconciliation.
RECONCILIATION_SECONDS_MAX = 1200


class StrimziCluster(Namespace):
    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.records = Records(self, "my-cluster-kafka-bootstrap")
        # A client waits while a broker restarts.
        self.records.kcat += " -E"

    def install_operator(self) -> None:
        """From Strimzi's installation files. The operators of other namespaces need cluster role bindings of their own."""
        install = self.folder / "install"
        shutil.copytree(os.environ["STRIMZI_INSTALL"], install)
        for path in install.glob("*.yaml"):
            text = path.read_text().replace("namespace: myproject", f"namespace: {self.name}")
            if "ClusterRoleBinding" in path.name:
                text = text.replace("\n  name: ", f"\n  name: {self.name}-", 1)
            if "Deployment" in path.name:
                text = text.replace('value: "120000"', 'value: "30000"')
            path.write_text(text)
        cluster.call("chmod", "-R", "a+rX", install)
        self.run("kubectl apply --server-side -f install && kubectl rollout status deployment/strimzi-cluster-operator")

    def create(self, image: str | None) -> None:
        self.install_operator()
        # The cluster has no kube-proxy. The operator keeps a Service headless that was created so.
        self.run("kubectl create service clusterip my-cluster-kafka-bootstrap --clusterip None")
        storage = {"type": "jbod", "volumes": [{"id": 0, "type": "persistent-claim", "size": "1Gi"}]}
        kafka = {
            "version": "4.3.1",
            "metadataVersion": "4.2-IV1",
            "jvmOptions": {"-Xmx": "400m"},
            "listeners": [{"name": "plain", "port": 9092, "type": "internal", "tls": False}],
            "authorization": {"type": "simple", "superUsers": ["ANONYMOUS"]},
            "config": {"default.replication.factor": 2, "min.insync.replicas": 1},
        }
        with self.reconciled():
            self.add_resource("KafkaNodePool", "brokers", {"replicas": 2, "roles": ["broker"], "storage": storage}, "[0-2]")
            self.add_resource("KafkaNodePool", "controllers", {"replicas": 3, "roles": ["controller"], "storage": storage}, "[3-7]")
            self.add_resource("Kafka", "my-cluster", {"kafka": kafka | ({"image": image} if image else {})})
        self.records.write("first", 500)
        self.note("the cluster is ready")

    def add_resource(self, kind: str, name: str, spec: dict, node_ids: str | None = None) -> None:
        metadata = {"name": name, "labels": LABELS, "annotations": {"strimzi.io/next-node-ids": node_ids} if node_ids else {}}
        resource = {"apiVersion": "kafka.strimzi.io/v1", "kind": kind, "metadata": metadata, "spec": spec}
        self.run(f"echo {shlex.quote(json.dumps(resource))} | kubectl create -f -")

    def patch(self, resource: str, spec: dict) -> None:
        self.run(f"kubectl patch {resource} --type merge -p {shlex.quote(json.dumps({'spec': spec}))}")

    def set_image(self, image: str | None) -> None:
        self.patch(KAFKA, {"kafka": {"image": image}})

    def set_migration(self, target: str | None) -> None:
        variables = [{"name": "MIGRATE_CONTROLLERS_TO", "value": target}] if target else None
        self.patch(POOL, {"template": {"kafkaContainer": {"env": variables}}})

    @contextmanager
    def reconciled(self) -> Iterator[None]:
        """Waits afterwards until a reconciliation has succeeded that began after the changes."""
        yield
        log = "kubectl logs deployment/strimzi-cluster-operator | sed -nE '/ Kafka\\(.*(will be checked|: reconciled)/p'"
        known = len(self.run(log))
        self.wait_until("a reconciliation", lambda: BEGUN_AND_ENDED.search(self.run(log), known), RECONCILIATION_SECONDS_MAX, 10)
        self.run(f"kubectl wait {KAFKA} --for condition=Ready --timeout 0")

    def pods(self, pool: str, field: str = ".metadata.uid") -> dict[str, str]:
        template = f'{{range .items[*]}}{{.metadata.name}}={{{field}}}{{"\\n"}}{{end}}'
        lines = self.run(f"kubectl get pods -l strimzi.io/pool-name={pool} -o jsonpath='{template}'").splitlines()
        return dict(line.split("=", 1) for line in lines)

    def replaced_since(self, earlier: dict[str, str]) -> set[str]:
        """The controller pods that are not the earlier ones any more."""
        now = self.pods("controllers")
        return {name for name, uid in earlier.items() if now.get(name) != uid}

    def wait_for_controller_that_logs(self, text: str) -> str:
        logs = f"kubectl logs -l strimzi.io/pool-name=controllers --prefix --tail 30 --ignore-errors | grep -F '{text}'"
        return self.wait_until(f"a controller logs {text!r}", lambda: re.search(r"^\[pod/([^/]+)/", self.run(logs, status=None)))[1]

    def expect_controllers_run(self, program: str) -> None:
        for pod in self.pods("controllers"):
            assert program in self.run(f"kubectl exec {pod} -- sh -c 'cat /proc/[0-9]*/comm; true'").split(), pod

    def command(self, page: str, heading: str, word: str) -> str:
        """The only command with this word in a section of the manual."""
        (text,) = [it.text for block in cluster.section(page, heading) for it in block.commands() if word in it.text]
        return text

    def voters(self) -> dict[int, str]:
        """The directory id of each voter."""
        rows = [line.split() for line in self.run(self.command("strimzi.md", "Remove controllers", "describe")).splitlines()]
        return {int(row[0]): row[1] for row in rows if row and row[-1] in ("Leader", "Follower")}

    def expect_intact_brokers(self) -> None:
        """No broker has crashed, or has put a replica aside."""
        for pod, restarts in self.pods("brokers", ".status.containerStatuses[0].restartCount").items():
            assert restarts == "0", pod
            assert "-stray" not in self.run(f"kubectl exec {pod} -- ls -R /var/lib/kafka/data-0"), pod
