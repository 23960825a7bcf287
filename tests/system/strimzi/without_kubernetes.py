"""Controllers as the pods of a Strimzi cluster run them, without Kubernetes: run by scripts/suites/strimzi.

Each pod runs the scripts of packaging/strimzi with the configuration that the operator would generate. The operator's requests
and its rules for restarts are those of compat/java/StrimziOperator.java.
"""

import os
import signal
import sys

import migration
from containers import CLUSTER, SPACE, Image, read
from generated_config import VARIANTS, pod_name
from records import Records
from stand_ins import Pod, PodCluster, wait_until_ready

from harness.certificates import Authority
from harness.progress import note, until
from harness.stock import FORBIDDEN, RUN


def refusals(cluster: PodCluster, pod: Pod) -> None:
    secrets, name = cluster.secrets, pod_name(pod.id)

    def is_refused(*texts: str) -> None:
        status, output = pod.run()
        assert status != 0 and all(text in output for text in texts), output

    hidden = secrets.data.pop(name)
    is_refused(f"Secret {SPACE}/{name} cannot be read", "not found")
    secrets.data[name], secrets.forbidden = hidden, {name}
    is_refused(f"Secret {SPACE}/{name} cannot be read", "is forbidden")
    secrets.forbidden = set()
    for key in ("authorizer.class.name", "create.topic.policy.class.name", "alter.config.policy.class.name"):
        pod.changes = {key: "com.example.Custom"}
        is_refused(key)
    pod.changes, pod.variables["MIGRATE_CONTROLLERS_TO"] = {}, "apache"
    is_refused("invalid value 'apache'")
    pod.variables["ONLY_PRINT"] = "true"
    for roles in ("broker", "broker,controller"):
        pod.changes = {"process.roles": roles}
        assert pod.run() == (0, f"Strimzi starts Kafka:  {CLUSTER}\n"), roles
    pod.changes = {}
    del pod.variables["ONLY_PRINT"], pod.variables["MIGRATE_CONTROLLERS_TO"]
    note("refusals, other roles: passed")


def start_empty(pods: list[Pod]) -> None:
    for pod in pods:
        pod.lose_volumes()
        pod.start()
    wait_until_ready(pods)


def probes(cluster: PodCluster) -> None:
    pod, *others = cluster.controllers()
    pod.start()
    until("it is alive", pod.container.is_alive)
    assert not pod.is_ready(), "it is ready without a quorum"
    start_empty(others)
    wait_until_ready([pod])
    status, metrics = pod.page("/metrics")
    assert status == 200 and "kafka_" in metrics, metrics
    assert pod.page("/v1/topics")[0] == 404
    pod.container.signal(signal.SIGSTOP, everyone=True)
    assert not pod.container.is_alive()
    pod.container.signal(signal.SIGCONT, everyone=True)
    until("it is alive again", pod.container.is_alive)
    note("probes, metrics: passed")


def compare(cluster: PodCluster, what: str) -> None:
    """The operator finds nothing to restart a controller for."""
    operator = cluster.connect()
    for is_changed in (False, True):
        if is_changed:
            operator.ask("set", "log.retention.ms", 3_600_000)
        for pod in cluster.controllers():
            assert (different := operator.ask("compare", pod.id, pod.config)) == "[]", f"{what}: {different}"
    note(f"comparison of configurations, {what}: passed")


def new_clusters(cluster: PodCluster) -> None:
    pods = cluster.controllers()
    refusals(cluster, pods[0])
    probes(cluster)
    compare(cluster, "simple authorization, JMX exporter")
    for what, changes in VARIANTS.items():
        for pod in pods:
            pod.container.kill()
            pod.changes, pod.variables["KAFKA_JMX_EXPORTER_ENABLED"] = changes, "false"
        start_empty(pods)
        compare(cluster, what)
        declines_authorizer = read(pods[0].path("tmp/strimzi.properties")).endswith("\nauthorizer.class.name=\n")
        assert declines_authorizer == (what == "no authorization"), what
        assert (pods[0].page("/metrics")[0] == 200) == ("prometheus.metrics.reporter.listener" in changes), what
    assert not any("for-brokers-alone" in path for path in cluster.secrets.asked)
    for pod in pods:
        pod.container.kill()
        pod.lose_volumes()
        pod.changes = {}


def scale(cluster: PodCluster, records: Records) -> None:
    cluster.voters = [1, 2, 3, 4, 5]
    added = cluster.controllers()[3:]
    start_empty(added)
    cluster.roll()
    records.after("three controllers become five")
    for pod in added:
        until(f"{pod.id} is removed", lambda pod=pod: cluster.operator.attempt("remove", pod.id) == "done")
    cluster.voters = [1, 2, 3]
    for pod in added:
        pod.stop()
    cluster.roll()
    records.after("five controllers become three")


def replace_authority(cluster: PodCluster, records: Records) -> None:
    """As for a new key of the cluster CA: all trust both, then all get new certificates, then the old one goes."""
    old, new = cluster.authority, Authority(os.path.join(RUN, "new-ca"))
    for trusted, issuer in (((old, new), None), ((old, new), new), ((new,), None)):
        cluster.trust(*trusted)
        if issuer:
            cluster.issue_certificates(issuer)
        cluster.roll()
        if len(trusted) == 2:
            cluster.broker.stop()
            cluster.broker.start()
            wait_until_ready([cluster.broker])
    records.after("new cluster CA")


def start_with_clients(cluster: PodCluster, image: Image) -> Records:
    pods = [*cluster.controllers(), cluster.broker]
    for pod in pods:
        pod.image = image
        pod.start()
    wait_until_ready(pods)
    return Records(cluster.servers)


def close_verifier(cluster: PodCluster, records: Records) -> None:
    records.close(cluster.broker.path("volumes/*"))
    with open(cluster.broker.container.log) as log:
        assert (faults := [line for line in log if FORBIDDEN.search(line)]) == [], faults


def main() -> None:
    cluster = PodCluster()
    if sys.argv[1] == "new":
        new_clusters(cluster)
        records = start_with_clients(cluster, cluster.yakt)
        cluster.roll(lose_volumes=True)
        records.after("restart of all controllers with empty volumes")
        scale(cluster, records)
        if "short" not in sys.argv:
            replace_authority(cluster, records)
    elif sys.argv[1] == "migration":
        records = start_with_clients(cluster, cluster.stock)
        migration.to_yakt(cluster, records)
        migration.to_kafka_with_marks(cluster, records)
        migration.to_kafka(cluster, records)
        migration.restart_without_metadata(cluster.broker, records)
    else:
        records = start_with_clients(cluster, cluster.stock)
        migration.accidents(cluster, records, seed=int(sys.argv[2]))
        migration.restart_without_metadata(cluster.broker, records)
    close_verifier(cluster, records)


if __name__ == "__main__":
    main()
