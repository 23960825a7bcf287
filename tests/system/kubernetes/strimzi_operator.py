"""Runs the steps of docs/strimzi.md with Strimzi's operator: see scripts/suites/kubernetes --help."""

import argparse
import re
import sys

import scenarios
import strimzi_images
from strimzi_cluster import KAFKA, POOL, StrimziCluster
from strimzi_images import STOCK, WITH_YAKT

MIGRATION = "strimzi.md", "Migrate to YAKt"


def expect_healthy(kafka: StrimziCluster) -> None:
    status = kafka.command("strimzi.md", "Create a cluster", "status")
    kafka.wait_until("a healthy cluster", lambda: "Cluster is healthy" in kafka.run(status, status=None))
    kafka.expect_controllers_run("yakt")
    kafka.expect_intact_brokers()


def restart_controllers(kafka: StrimziCluster) -> None:
    before = kafka.pods("controllers")
    with kafka.reconciled():
        kafka.run("kubectl annotate strimzipodset my-cluster-controllers strimzi.io/manual-rolling-update=true")
    assert kafka.replaced_since(before) == set(before)
    kafka.note("the operator has restarted all controllers")


def new(kafka: StrimziCluster) -> None:
    kafka.create(WITH_YAKT)
    expect_healthy(kafka)
    before = kafka.pods("controllers")
    with kafka.records.written_meanwhile():
        with kafka.reconciled():
            kafka.patch(KAFKA, {"kafka": {"metadataVersion": "4.3-IV0", "config": {"log.retention.ms": 86_400_000}}})
        assert kafka.run(f"kubectl get {KAFKA} -o jsonpath={{.status.kafkaMetadataVersion}}") == "4.3-IV0"
        assert not kafka.replaced_since(before)
        kafka.note("a dynamic key and metadata.version are changed without a restart")

        with kafka.reconciled():
            kafka.patch(KAFKA, {"kafka": {"config": {"controller.quorum.fetch.timeout.ms": 3000}}})
        assert kafka.replaced_since(before) == set(before)
        before = kafka.pods("controllers")
        with kafka.reconciled():
            kafka.note("a read-only key is changed with a rolling update")
        assert not kafka.replaced_since(before), "the operator still finds a difference"
    expect_healthy(kafka)


def scale(kafka: StrimziCluster) -> None:
    kafka.create(WITH_YAKT)
    with kafka.records.written_meanwhile():
        with kafka.reconciled():
            kafka.patch(POOL, {"replicas": 5})
        voters = kafka.voters()
        assert sorted(voters) == [3, 4, 5, 6, 7], voters
        kafka.note("five controllers vote")
        remove = kafka.command("strimzi.md", "Remove controllers", "remove-controller")
        with kafka.reconciled():
            for node in (7, 6):
                kafka.run(remove.replace("id 7", f"id {node}").replace(" DIRECTORY_ID", f"={voters[node]}"))
            kafka.run(kafka.command("strimzi.md", "Remove controllers", "scale"))
        restart_controllers(kafka)
        assert sorted(kafka.voters()) == [3, 4, 5]
    expect_healthy(kafka)


def new_ca(kafka: StrimziCluster) -> None:
    kafka.create(WITH_YAKT)
    certificate = "kubectl get secret my-cluster-cluster-ca-cert -o jsonpath='{.data.ca\\.crt}'"
    old_certificate, before = kafka.run(certificate), kafka.pods("controllers")
    with kafka.records.written_meanwhile():
        with kafka.reconciled():
            kafka.run("kubectl annotate secret my-cluster-cluster-ca strimzi.io/force-replace=true")
        # The operator removes the trust in the old CA in a later reconciliation.
        with kafka.reconciled():
            assert kafka.run(certificate) != old_certificate
        assert kafka.replaced_since(before) == set(before)
    expect_healthy(kafka)


def finish_migration(kafka: StrimziCluster, before: dict[str, str]) -> None:
    """Steps 3 and 4 of the manual, with the pod that the operator has chosen in place of the page's."""
    first = kafka.wait_for_controller_that_logs("is ready for the migration")
    kafka.records.create(f"while-{len(kafka.records.counts)}-waits")
    kafka.records.write("first", 10)
    assert kafka.replaced_since(before) == {first}
    actual = dict(zip(sorted(before), [first, *sorted(set(before) - {first})], strict=True))
    logs, delete = (re.sub(r"\S+-\d", lambda pod: actual[pod[0]], kafka.command(*MIGRATION, it)) for it in ("logs", "delete"))
    assert "is ready for the migration" in kafka.run(logs)
    with kafka.reconciled():
        kafka.run(delete)


def migration(kafka: StrimziCluster) -> None:
    kafka.create(None)
    with kafka.records.written_meanwhile():
        with kafka.reconciled():
            kafka.set_migration("yakt")
        kafka.expect_controllers_run("java")
        before = kafka.pods("controllers")
        kafka.set_image(WITH_YAKT)
        finish_migration(kafka, before)
        with kafka.reconciled():
            kafka.set_migration(None)
        expect_healthy(kafka)
        kafka.note("the controllers run YAKt")

    with kafka.records.written_meanwhile():
        before = kafka.pods("controllers")
        kafka.set_migration("kafka")
        finish_migration(kafka, before)
        kafka.expect_controllers_run("java")
        kafka.expect_intact_brokers()
        with kafka.reconciled():
            kafka.set_image(None)
        with kafka.reconciled():
            kafka.set_migration(None)
        assert set(kafka.pods("controllers", ".spec.containers[0].image").values()) == {STOCK}
        kafka.note("the controllers run Apache Kafka from Strimzi's image")
    kafka.expect_intact_brokers()


def wrong_image(kafka: StrimziCluster) -> None:
    kafka.create(WITH_YAKT)
    before, brokers = kafka.pods("controllers"), kafka.pods("brokers")
    with kafka.records.written_meanwhile():
        kafka.set_image(None)
        refused = kafka.wait_for_controller_that_logs("this directory belongs to a YAKt controller")
        restarts = f"kubectl get pod {refused} -o jsonpath={{..restartCount}}"
        kafka.wait_until("it has failed three times", lambda: int(kafka.run(restarts)) >= 3)
        assert kafka.replaced_since(before) == {refused}
        assert kafka.pods("brokers") == brokers
        kafka.note("one controller refuses Strimzi's image")
        with kafka.reconciled():
            kafka.set_image(WITH_YAKT)
    expect_healthy(kafka)


SCENARIOS = {it.__name__.replace("_", "-"): it for it in (migration, new, scale, wrong_image, new_ca)}

PARSER = argparse.ArgumentParser(prog="scripts/suites/kubernetes --strimzi")
PARSER.add_argument("--only", action="append", choices=SCENARIOS)
CHOSEN = {name: SCENARIOS[name] for name in PARSER.parse_args().only or SCENARIOS}
sys.exit(scenarios.run(CHOSEN, StrimziCluster, strimzi_images.load, at_once=3))
