"""Runs the steps of docs/kubernetes.md on a real Kubernetes: see scripts/suites/kubernetes --help."""

import argparse
import json
import re
import sys

import cluster
import scenarios
from cluster import Namespace
from records import Records

NAME = "kafka-controllers-yakt"
UPGRADE = "helm upgrade kafka-controllers packaging/helm/yakt -f values.yaml"
TOOL = "kubectl exec -i kafka-0 -- /opt/kafka/bin/kafka-"
PASSWORD = "$(kubectl get secret yakt-users -o jsonpath={.data.admin} | base64 -d)"
RESTORE = "Restore from a backup"
# The last release whose chart had neither users nor a check of upgrades.
OLD_CHART = "54508c63"


class Release(Namespace):
    """The release of the manual, with its broker."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        # The scheduler counts the requests of all scenarios against one node.
        self.add("values.yaml", "resources: {requests: {cpu: 10m}}")
        self.curl = "curl -sS --fail-with-body"
        self.scheme = "http"
        self.records = Records(self, "kafka")

    def host(self, pod: int) -> str:
        return f"{NAME}-{pod}.{NAME}.{self.name}.svc.cluster.local"

    def ask(self, path: str) -> dict:
        return json.loads(self.run(f"{self.curl} {self.scheme}://{self.host(0)}:5012{path}"))

    def wait_for_voters(self, count: int) -> None:
        expected = list(range(3000, 3000 + count))
        self.wait_until(
            f"{count} voters", lambda: sorted(it["id"] for it in self.ask("/v1/quorum")["voters"]) == expected
        )

    def expect_refusal(self, values: str, reason: str) -> None:
        assert reason in self.run(f"{UPGRADE} --set '{values}'", status=1), values

    def expect_no_fencing(self) -> None:
        """Fencing the only replica of a partition raises its leader epoch."""
        (partition,) = self.ask("/v1/topics/greetings")["partitions"]
        assert partition["leader_epoch"] == 0, f"the broker was fenced: {partition}"


def restore_with_code(release: Release) -> None:
    """Follows the manual: one job shows the plan, and a second one carries it out."""
    release.follow(RESTORE, edit=lambda command: command.replace("kubectl delete job restore", "true"))
    code = re.findall(r"--confirm (\d+-\w+)", release.run("kubectl logs job/restore"))[0]
    assert release.ask("/v1/topics/numbers")["config"] == {"retention.ms": "888888888"}
    release.run("kubectl delete job restore")
    create, wait, _, delete = cluster.section("kubernetes.md", RESTORE)[0].commands()
    for command in (create.text.replace("--configs]", f"--configs, --confirm={code}]"), wait.text, delete.text):
        release.run(command)


def recovery(release: Release) -> None:
    release.add("values.yaml", "readyDelaySeconds: 0")
    release.follow("Install the chart")
    release.follow("Connect brokers")
    release.records.write("numbers", 500)
    assert "greetings" in release.run(f"kubectl exec {NAME}-0 -- yakt dump -c /mnt/shared/config/server.properties")
    alter = f"{TOOL}configs.sh --bootstrap-server kafka:9092 --alter --topic numbers --add-config"
    release.run(f"{alter} retention.ms=777777777")
    release.follow("Back up")
    release.run(f"{alter} retention.ms=888888888")
    restore_with_code(release)
    assert release.ask("/v1/topics/numbers")["config"] == {"retention.ms": "777777777"}
    release.follow("Replace a lost volume")
    release.wait_for_voters(3)

    # The backup lacks this topic.
    release.records.write("newer", 20)
    release.run(f"kubectl delete pvc/data-{NAME}-{{1,2}} pod/{NAME}-{{1,2}}")
    release.follow("Recover from the loss of a majority")
    plan = (release.folder / "plan").read_text()
    assert all(f"{copy} in /" in plan for copy in ("controller 3000", "broker 0", "backup")), plan
    release.wait_for_voters(3)
    # A new topic needs the broker's connection to the new quorum.
    release.records.write("later", 10)
    release.records.write("numbers", 500)
    release.records.verify()


def resize(release: Release) -> None:
    release.add("values.yaml", "readyDelaySeconds: 0")
    release.follow("Install the chart")
    release.follow("Connect brokers")
    release.records.write("numbers", 500)
    for values, reason in {
        "replicas=1": "end controller 3001",
        "nodeIdPrefix=100": "end controller 3000",
        "clusterId=5L6g3nShT-eMCtK--X86sw": "clusterId cannot change",
        "fullnameOverride=other": "the name cannot change",
        "removedVoters={3002}": "one of the replicas",
        "tls.secret=yakt-tls": "from PLAINTEXT to SSL",
    }.items():
        release.expect_refusal(values, reason)
    release.follow("Grow the quorum")
    release.wait_for_voters(5)
    release.expect_refusal("replicas=3", "end controller 3003")
    release.expect_refusal("replicas=3,removedVoters={3003,3004}", "its pod is ready")
    release.follow("Shrink the quorum")
    release.wait_for_voters(3)
    release.records.write("later", 10)
    release.records.verify()


def upgrade(release: Release) -> None:
    cluster.call(
        "git", "-C", cluster.REPOSITORY, "archive", "-o", release.folder / "old.tar", f"{OLD_CHART}:packaging/helm"
    )
    release.add("values.yaml", "clusterId: 4L6g3nShT-eMCtK--X86sw", "config: {num.partitions: 7}")
    version = ARGUMENTS.image.partition(":")[2]
    release.run(
        f"tar xf old.tar && helm install kafka-controllers ./yakt -f values.yaml --set image.tag={version} --wait"
    )
    voters = release.ask("/v1/quorum")["voters"]
    release.follow("Upgrade with Helm", "upgrade.md")
    release.run(f"kubectl rollout status statefulset/{NAME} && helm test kafka-controllers")
    directories = [[voter["directory_id"] for voter in it] for it in (voters, release.ask("/v1/quorum")["voters"])]
    assert directories[0] == directories[1], directories
    pod = release.run(
        f"kubectl get pod {NAME}-0 -o jsonpath='{{..runAsUser}} {{..readinessProbe.initialDelaySeconds}}'"
    )
    assert pod == "1000 35", pod


def secured(release: Release) -> None:
    # The image alone, as OpenShift runs it.
    context = {"spec": {"securityContext": {"runAsUser": 1000680000, "runAsGroup": 0}}}
    release.run(f"kubectl run alone --image {ARGUMENTS.image} --overrides '{json.dumps(context)}'")
    release.wait_until(
        "it is healthy", lambda: "is healthy" in release.run("kubectl exec alone -- yakt status", status=None)
    )
    release.run(
        "kubectl delete pod alone && kubectl label namespace $NAMESPACE pod-security.kubernetes.io/enforce=restricted"
    )

    release.add(
        "values.yaml",
        "readyDelaySeconds: 0",
        "podSecurityContext: {runAsUser: 1000680000, runAsGroup: 0, fsGroup: 1000680000}",
        "networkPolicy: {enabled: true, brokers: [{podSelector: {matchLabels: {app: kafka}}}]}",
    )
    release.follow("Use TLS and passwords")
    release.follow("Install the chart")
    release.follow("Back up")
    release.scheme = "https"
    release.curl += " --cacert ca.crt"
    assert "error: 401" in release.run(f"{release.curl} https://{release.host(0)}:5012/v1/quorum", status=22)
    token = release.run(
        "kubectl exec kafka-controllers-yakt-0 -- yakt token -c /mnt/shared/config/server.properties"
    ).strip()
    release.run(f"{release.curl} -u operator:{token} https://{release.host(0)}:5012/v1/quorum")
    release.curl += f" -u admin:{PASSWORD}"

    release.run("kubectl create configmap kafka --from-literal clusterId=4L6g3nShT-eMCtK--X86sw")
    release.run("kubectl apply -f packaging/helm/broker.yaml && kubectl rollout status statefulset/kafka")
    produce = f"echo 0 | {release.records.kcat} -P -X topic.metadata.propagation.max.ms=5000 -t numbers"
    assert "Unknown topic" in release.run(produce, status=1), "a client without a login has created a topic"
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="{PASSWORD}";'
    keys = "security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-512 ssl.truststore.type=PEM ssl.truststore.location=/mnt/tls/ca.crt"
    release.run(
        f"{TOOL}acls.sh --bootstrap-controller {release.host(0)}:9093 --command-config /dev/stdin"
        " --add --allow-principal User:ANONYMOUS --operation Create --operation Describe --topic numbers <<END\n"
        + "\n".join([*keys.split(), f"sasl.jaas.config={login}", "END"])
    )
    release.records.write("numbers", 100)
    release.records.verify()

    release.run(
        "openssl genrsa -out tls.key 2048 && openssl x509 -x509toreq -in tls.crt -key tls.key -copy_extensions copy"
        " | openssl x509 -req -CA ca.crt -CAkey ca.key -copy_extensions copy -set_serial 0x7777 -out new.crt"
        " && kubectl create secret generic yakt-tls --from-file ca.crt --from-file tls.crt=new.crt --from-file tls.key"
        " --dry-run=client -o yaml | kubectl replace -f -"
    )
    # A change of the pod makes the kubelet read the Secret at once.
    release.run(f"kubectl annotate pod {NAME}-0 renewed=yes")
    for port in (9093, 5012):
        serial = f"openssl s_client -connect {release.host(0)}:{port} | openssl x509 -noout -serial"
        release.wait_until("the renewed certificate", lambda serial=serial: "=7777" in release.run(serial, status=None))
    assert release.run(f"kubectl get pod {NAME}-0 -o jsonpath={{..restartCount}}") == "0"
    release.run("helm test kafka-controllers")


def rollouts(release: Release) -> None:
    if ARGUMENTS.ready_delay is not None:
        release.add("values.yaml", f"readyDelaySeconds: {ARGUMENTS.ready_delay}")
    release.follow("Install the chart")
    release.follow("Connect brokers")
    with release.records.written_meanwhile():
        for number in range(1, ARGUMENTS.rollouts + 1):
            release.follow("Restart and upgrade")
            release.expect_no_fencing()
            release.note(f"rollout {number} fenced no broker")
    release.expect_no_fencing()


# node.sh lets DNS cache the names of the namespace rollouts-dns-cache.
SCENARIOS = {it.__name__: it for it in (recovery, resize, upgrade, secured, rollouts)} | {
    "rollouts-dns-cache": rollouts
}


def load_images() -> None:
    ARGUMENTS.image = cluster.load_yakt()
    cluster.load_kafka()


PARSER = argparse.ArgumentParser(prog="scripts/suites/kubernetes")
PARSER.add_argument("--only", action="append", choices=SCENARIOS)
PARSER.add_argument("--rollouts", type=int, default=2)
PARSER.add_argument("--ready-delay", type=int)
ARGUMENTS = PARSER.parse_args()
CHOSEN = {name: SCENARIOS[name] for name in ARGUMENTS.only or SCENARIOS}
sys.exit(scenarios.run(CHOSEN, Release, load_images, at_once=len(CHOSEN)))
