"""The migrations of docs/strimzi.md without Kubernetes, and accidents during them."""

import hashlib
import os
import pathlib
import random
import re
import shutil
import time

from marks import MarkedBroker
from records import Records
from stand_ins import TIMEOUT_SECONDS, Pod, PodCluster, wait_until_ready

from harness.progress import note, until

GUARD = "this directory belongs to a YAKt controller"
GIVEN_UP = "The migration is given up"
SEALED = "The migration cannot be undone any more"


def files(pod: Pod) -> dict[str, str]:
    """Without the lock, and without Kafka's quorum-state, which Strimzi's script deletes at each start."""
    paths = [path for path in pathlib.Path(pod.directory).rglob("*") if path.is_file()]
    paths = [path for path in paths if not path.match(".lock") and not path.match("__cluster_metadata-0/quorum-state")]
    return {str(path): hashlib.sha256(path.read_bytes()).hexdigest() for path in paths}


def is_refused(pod: Pod, expected: str) -> None:
    before = files(pod)
    status, output = pod.run()
    assert status != 0 and expected in output, output
    assert files(pod) == before


def define(pod: Pod, target: str) -> None:
    pod.image, pod.variables["MIGRATE_CONTROLLERS_TO"] = pod.cluster.yakt, target
    # See restart_without_metadata.
    pod.changes = {"metadata.log.max.snapshot.interval.ms": "1000"} if target == "kafka" else {}


def begin(pod: Pod, target: str) -> None:
    """The operator restarts one controller, and no other one while that is not ready."""
    define(pod, target)
    pod.start()
    pod.wait_for("is ready for the migration")
    assert pod.container.is_alive() and not pod.is_ready()


def restart_together(pods: list[Pod], target: str) -> None:
    """kubectl delete pod --now"""
    for pod in pods:
        pod.container.kill()
    for pod in pods:
        define(pod, target)
        pod.start()


def program(pod: Pod) -> str:
    names = pod.container.run("ps", "-e", "-o", "comm=").stdout.split()
    return "kafka" if "java" in names else "yakt" if "yakt" in names else ""


def blocks_the_operator(cluster: PodCluster, pod: Pod) -> None:
    """The quorum check lets this other controller run, or fails."""
    operator = cluster.connect()
    until(f"{pod.id} must not restart", lambda: operator.attempt("may-restart", pod.id) != "yes", TIMEOUT_SECONDS)


def to_yakt(cluster: PodCluster, records: Records) -> None:
    first, *others = pods = cluster.controllers()
    first.container.kill()
    first.image = cluster.yakt
    is_refused(first, "holds the log of an Apache Kafka controller")
    begin(first, "yakt")
    # The first controller lacks this topic.
    records.after("two of Kafka's controllers serve while the first one waits")
    blocks_the_operator(cluster, others[0])
    first.stop()
    first.start()
    broker = cluster.broker.container
    restart_together(others, "yakt")
    wait_until_ready(pods)
    assert [program(pod) for pod in pods] == ["yakt"] * 3
    records.after("migration to YAKt")
    assert broker.runs()
    first.stop()
    first.image = cluster.stock
    is_refused(first, GUARD)
    first.image = cluster.yakt
    first.start()
    wait_until_ready([first])
    note("Strimzi's image on YAKt's directory: passed")


def give_up(cluster: PodCluster, records: Records) -> None:
    """The image is set back while the first controller waits."""
    first, second, _ = cluster.controllers()
    first.container.kill()
    begin(first, "yakt")
    first.stop()
    first.image = cluster.stock
    first.start()
    wait_until_ready([first])
    cluster.connect()
    cluster.wait_until_rollable(second)
    records.after("a migration that is given up")


def fall_back_on_empty_volume(cluster: PodCluster, records: Records) -> None:
    """With ephemeral storage nothing keeps Kafka from starting beside two YAKt nodes."""
    first, second, _ = cluster.controllers()
    for image in (cluster.stock, cluster.yakt):
        first.container.kill()
        first.lose_volumes()
        first.image = image
        first.start()
        wait_until_ready([first])
        if image == cluster.stock:
            records.after("Strimzi's image on an empty volume")
            blocks_the_operator(cluster, second)


def run_yakt_again(pods: list[Pod]) -> None:
    for pod in pods:
        pod.wait_for(GIVEN_UP)
    wait_until_ready(pods)
    assert all(program(pod) == "yakt" for pod in pods)


def to_kafka_with_marks(cluster: PodCluster, records: Records) -> None:
    """A partition is marked while the first controller waits. Its code stays in the variable after the mark has ended."""
    first, *others = pods = cluster.controllers()
    first.stop()
    begin(first, "kafka")
    marked_broker = MarkedBroker(cluster)
    restart_together(others, "kafka")
    run_yakt_again(pods)
    records.after("a migration that finds a mark")
    # A majority returns to YAKt also while a controller is down.
    for pod in (others[0], first):
        pod.stop()
    for pod in (first, others[0]):
        pod.start()
        run_yakt_again([pod])
    assert "broker 9: marked-0" in first.container.output()
    code = re.search(r"YAKT_CONFIRM_MARKS=(\w+)", first.container.output())[1]
    for pod in pods:
        pod.variables["YAKT_CONFIRM_MARKS"] = code
    first.stop()
    begin(first, "kafka")
    marked_broker.remove()


def to_kafka(cluster: PodCluster, records: Records) -> None:
    first, *others = pods = cluster.controllers()
    first.stop()
    begin(first, "kafka")
    records.after("two YAKt nodes serve while the first one waits")
    broker = cluster.broker.container
    restart_together(others, "kafka")
    wait_until_ready(pods)
    assert [program(pod) for pod in pods] == ["kafka"] * 3
    records.after("migration back to Kafka")
    assert broker.runs()
    cluster.connect()
    for pod in pods:
        cluster.wait_until_rollable(pod)


def wait_for_next_snapshot(pod: Pod) -> None:
    def newest() -> str:
        return max(path.name for path in pathlib.Path(pod.directory, "__cluster_metadata-0").glob("*.checkpoint"))

    before = newest()
    until(f"controller {pod.id} takes a snapshot", lambda: newest() > before, TIMEOUT_SECONDS)


def restart_without_metadata(broker: Pod, records: Records) -> None:
    """The broker reads all metadata again. It would rename the replicas that the controllers do not know.

    Kafka's controllers send their newest snapshot, and the broker may act on it before it has read the log behind it. It then
    renames the replicas of newer topics, too. So the test waits for snapshots that include the broker's shutdown."""
    broker.stop()
    for pod in broker.cluster.controllers():
        # The first of them may have been begun before the shutdown.
        for _ in range(2):
            wait_for_next_snapshot(pod)
    shutil.rmtree(os.path.join(broker.directory, "__cluster_metadata-0"))
    broker.start()
    wait_until_ready([broker])
    records.after("restart of the broker without its metadata log")


def accidents(cluster: PodCluster, records: Records, seed: int) -> None:
    """There and back. Each pod is killed when it reaches a stage, and comes back with a wrong definition."""
    chance = random.Random(seed)
    give_up(cluster, records)
    for target in ("yakt", "kafka"):
        pods = chance.sample(cluster.controllers(), 3)
        pods[0].container.kill()
        if chance.random() < 0.5:
            note(f"controller {pods[0].id} loses its volume")
            pods[0].lose_volumes()
        define(pods[0], target)
        pods[0].start()
        records.after("two controllers serve")
        restart_together(pods[1:], target)
        stages = ["is ready for the migration", SEALED, SEALED, "has the newest log", "Its old files are in"]
        kill_at = {pod: chance.choice(stages) for pod in pods}
        deadline = time.monotonic() + 3 * TIMEOUT_SECONDS
        while kill_at:
            assert time.monotonic() < deadline, "the migration does not end"
            for pod, stage in list(kill_at.items()):
                output = pod.container.output()
                if stage in output or "Its old files are in" in output:
                    del kill_at[pod]
                    note(f"controller {pod.id} is killed at {stage!r}")
                    pod.container.kill()
                    start_wrongly(pod, target, chance)
                    define(pod, target)
                    pod.start()
            time.sleep(0.005)
        wait_until_ready(pods)
        assert [program(pod) for pod in pods] == [target] * 3
        records.after(f"migration to {target} with accidents")
        cluster.connect()
        for pod in pods:
            cluster.wait_until_rollable(pod)
        if target == "yakt":
            fall_back_on_empty_volume(cluster, records)
    assert cluster.broker.container.runs()


def start_wrongly(pod: Pod, target: str, chance: random.Random) -> None:
    """Until it refuses or is ready, but not for long."""
    other = "kafka" if target == "yakt" else "yakt"
    what, pod.image, pod.variables["MIGRATE_CONTROLLERS_TO"] = chance.choice(
        [
            ("Strimzi's image", pod.cluster.stock, target),
            ("no variable", pod.cluster.yakt, ""),
            ("the other direction", pod.cluster.yakt, other),
        ]
    )
    pod.start()
    deadline = time.monotonic() + 15
    while pod.container.runs() and not pod.container.is_ready() and time.monotonic() < deadline:
        time.sleep(0.1)
    note(f"controller {pod.id} {'starts' if pod.container.runs() else 'refuses to start'} with {what}")
    pod.container.kill()
