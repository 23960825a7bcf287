"""Gives stock brokers faults that leave them running, carries out the remedy that `yakt status` prints, and counts the records.

sick_brokers.py all | NAME,...

It runs inside the namespaces of scripts/suites/double-faults. Brokers 2 and 3 share a rack.
"""

import itertools
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

import hosts
from confluent_kafka import KafkaError, Message, Producer
from confluent_kafka.admin import NewTopic

from harness import clients, frames, network
from harness.namespaces import Net
from harness.node import YAKT, random_cluster_id, run_yakt
from harness.progress import note, say, until
from harness.remedies import find_remedy, printed_command
from harness.stock import RUN, Server, StockCluster, format_node

ASSIGNMENT = [list(it) for it in itertools.permutations((1, 2, 3))]
RACKS = {1: "north", 2: "south", 3: "south"}
# Kafka's default of the session, and a third of its default for followers.
SETTINGS = {"broker.session.timeout.ms": None, "replica.lag.time.max.ms": 10_000}
# The producers of a finished case would create its topic again.
SETTINGS |= {"auto.create.topics.enable": "false"}
ORDERS_BYTES = 4096
ALTER_PARTITION_REASSIGNMENTS = 45


class PartitionWriter(threading.Thread):
    """Writes numbered records with acks=all to one partition. It has a producer of its own, so no other partition delays it."""

    def __init__(self, servers: str, topic: str, partition: int) -> None:
        super().__init__(daemon=True)
        self.topic, self.partition, self.stopping = topic, partition, threading.Event()
        self.acknowledged: set[int] = set()
        limits = {"message.timeout.ms": 5000, "socket.timeout.ms": 5000, "topic.metadata.refresh.interval.ms": 3000}
        self.producer = Producer({"bootstrap.servers": servers, "acks": "all", **limits, **clients.QUIET})

    def run(self) -> None:
        for number in itertools.count():
            on_delivery = partial(self.note_delivery, number)
            self.producer.produce(self.topic, str(number), partition=self.partition, on_delivery=on_delivery)
            self.producer.flush(6)
            if self.stopping.wait(0.25):
                return

    def note_delivery(self, number: int, error: KafkaError | None, _message: Message) -> None:
        if error is None:
            self.acknowledged.add(number)


class Trial:
    """One topic with its writers, and what an operator can see and do."""

    def __init__(self, cluster: StockCluster, topic: str) -> None:
        self.cluster, self.topic = cluster, topic
        config = {"min.insync.replicas": 2}
        new_topic = NewTopic(topic, len(ASSIGNMENT), replica_assignment=ASSIGNMENT, config=config)
        clients.create(cluster.at_brokers, new_topic, len(ASSIGNMENT))
        self.writers = [PartitionWriter(cluster.at_brokers, topic, index) for index in range(len(ASSIGNMENT))]
        for writer in self.writers:
            writer.start()
        self.await_writes()

    def await_writes(self) -> None:
        """Returns when every partition has acknowledged ten more records."""
        goals = {writer: len(writer.acknowledged) + 10 for writer in self.writers}
        until("all partitions take writes", lambda: all(len(it.acknowledged) >= goal for it, goal in goals.items()))

    def problems(self) -> dict[str, dict]:
        status = json.loads(run_yakt("status", self.cluster.at_controllers, "--json").stdout)
        problems = {problem["name"]: problem for problem in status["problems"]}
        for id in self.brokers_to_start(" ".join(problem["hint"] for problem in problems.values())):
            server = self.cluster.brokers[id]
            assert not server.is_started() or not server.find_in_log(server.start_pattern), (
                f"the status advises to start broker {id}, which runs: {problems}"
            )
        return problems

    def partitions(self) -> list[dict]:
        """As a broker has them."""
        described = clients.described(clients.admin(self.cluster.broker_addresses[3]), self.topic)
        return [{"leader": it.leader, "replicas": it.replicas} for _, it in sorted(described.items())]

    def await_problem(self, name: str, objects: list[str] | None = None) -> str:
        """Waits until the problem names exactly these objects, beside internal topics, and returns its hint."""

        def find_hint() -> str | None:
            problem = self.problems().get(name)
            if problem is None:
                return None
            named = sorted(it for it in problem["objects"] if not it.startswith("__"))
            return problem["hint"] if objects in (None, named) else None

        hint = until(f"the status has {name} of {objects}", find_hint, 120, pause=1)
        note(run_yakt("status", self.cluster.at_controllers).stdout)
        return hint

    def await_remedy(self, action: str, targets: list[int] | None = None) -> dict:
        status = partial(run_yakt, "status", self.cluster.at_controllers, "--json")
        return until(f"the status advises {action}", lambda: find_remedy(status().stdout, action, targets), pause=1)

    def run_remedy(self, action: str, targets: list[int] | None = None) -> None:
        """Runs the command that the status prints for this action, and confirms it if it is a plan."""
        program, _, arguments = printed_command(self.await_remedy(action, targets)).partition(" ")
        if program == "yakt":
            output = self.run_yakt(*arguments.split())
            if "With --yes" in output:
                assert "acks=1" in output, output
                self.run_yakt(*arguments.split(), "--yes")
        else:
            self.cluster.tools(f"{program.removesuffix('.sh')} {arguments}")

    def run_yakt(self, *words: str) -> str:
        done = run_yakt(*words[:2], self.cluster.at_controllers, *words[2:])
        note(f"yakt {' '.join(words)}: {done.stdout}")
        assert done.returncode == 0, f"yakt {' '.join(words)} failed: {done.stdout}{done.stderr}"
        return done.stdout

    @staticmethod
    def brokers_to_start(hint: str) -> list[int]:
        return [int(id) for ids in re.findall(r"Start brokers? (\d+(?:, \d+)*)", hint) for id in ids.split(", ")]

    def start(self, brokers: list[int]) -> None:
        for id in brokers:
            self.cluster.brokers[id].start(wait=False)
        self.cluster.await_brokers()

    def await_in_sync(self) -> None:
        until("all replicas are in sync", lambda: "under_replicated_partitions" not in self.problems(), pause=1)

    def finish(self) -> tuple[int, int]:
        """Waits for a healthy cluster. Returns the numbers of lost and of acknowledged records."""
        until("the cluster is healthy", lambda: not self.problems(), pause=1)
        self.await_writes()
        for writer in self.writers:
            writer.stopping.set()
        for writer in self.writers:
            writer.join()
        stored = clients.read_all(self.cluster.at_brokers, self.topic, **{"enable.auto.commit": False})
        lost = sum(len(it.acknowledged - set(map(int, stored[it.partition]))) for it in self.writers)
        clients.delete_topic(self.cluster.at_brokers, self.topic)
        return lost, sum(len(it.acknowledged) for it in self.writers)


def drop_at_listener(trial: Trial, broker: int, from_hosts: list[int]) -> None:
    """Drops the packets of these hosts to the listener of a broker, and no others."""
    port = trial.cluster.broker_addresses[broker].rpartition(":")[2]
    rules = "".join(f"ip saddr {network.address(host)} tcp dport {port} drop\n" for host in from_hosts)
    ruleset = f"flush ruleset\ntable ip faults {{\nchain input {{\ntype filter hook input priority 0\n{rules}}}\n}}\n"
    subprocess.run(
        [*hosts.command_prefix(hosts.broker_host(broker)), "nft", "-f", "-"], input=ruleset, text=True, check=True
    )


def hang(folder: str) -> None:
    """Makes this folder hang; with an empty name, none. The brokers have the file mapped, so it is written in place."""
    with open(Path(RUN, "hanging-folder"), "r+b") as file:
        file.write((folder and os.path.realpath(folder) + "/").encode().ljust(ORDERS_BYTES, b"\0"))


def metadata_dir(cluster: StockCluster, broker: int) -> str:
    return cluster.disk(f"metadata-{broker}")


def isolated_leader(trial: Trial) -> None:
    """The followers cannot reach broker 1."""
    drop_at_listener(trial, 1, [hosts.broker_host(2), hosts.broker_host(3)])
    trial.await_problem("isolated_leaders", ["1"])
    assert "dropped_brokers" not in trial.problems()
    trial.run_remedy("demote_broker", [1])
    trial.await_writes()
    drop_at_listener(trial, 1, [])
    trial.run_yakt("demote", "1", "--cancel")


def hanging_disk(trial: Trial) -> None:
    """The data disk of broker 1 hangs."""
    hang(trial.cluster.disk(1))
    trial.await_problem("dropped_brokers", ["1"])
    trial.await_remedy("check_broker_hosts", [1])
    trial.await_problem("partitions_of_dropped_brokers", [f"{trial.topic}-0", f"{trial.topic}-1"])
    trial.run_remedy("demote_broker", [1])
    trial.await_writes()
    hang("")
    trial.run_yakt("demote", "1", "--cancel")


def observed_hanging_disk(trial: Trial) -> None:
    """The same, as `yakt observe` sees it, which cannot demote a broker."""
    cluster, broker, url = trial.cluster, trial.cluster.brokers[1], "http://127.0.0.1:8080"
    keys = [f"--override=yakt.http.listeners={url}", f"--override=metadata.log.dir={cluster.disk('observer')}"]
    observer = Server("observer", [YAKT, "observe", cluster.at_controllers, *keys], url, os.environ)

    def advises_stop() -> dict | None:
        with urllib.request.urlopen(f"{url}/v1/health", timeout=30) as response:
            health = response.read()
        return find_remedy(health, "stop_broker", [1])

    try:
        observer.start()
        trial.await_writes()
        hang(cluster.disk(1))
        remedy = until("the observer advises to stop broker 1", advises_stop, 120, pause=1)
    finally:
        observer.ensure_stopped()
    trial.run_yakt(*printed_command(remedy).split()[1:])
    broker.popen().terminate()
    trial.await_writes()
    hang("")
    broker.stop()
    trial.start([1])


def stale_metadata(trial: Trial) -> None:
    """The metadata disk of broker 1 hangs."""
    hang(metadata_dir(trial.cluster, 1))
    trial.await_problem("brokers_without_metadata", ["1"])
    trial.run_remedy("demote_broker", [1])
    trial.await_writes()
    trial.run_remedy("restart_brokers", [1])
    trial.cluster.brokers[1].kill()
    hang("")
    trial.start([1])
    trial.run_yakt("demote", "1", "--cancel")


def flapping(trial: Trial) -> None:
    """Broker 1 pauses three times until it is fenced."""
    # A controlled shutdown ends the count of the failures in earlier cases.
    trial.cluster.brokers[1].terminate()
    trial.start([1])
    trial.await_in_sync()
    for _ in range(3):
        assert "flapping_brokers" not in trial.problems()
        trial.cluster.brokers[1].pause()
        until("broker 1 is fenced", lambda: "fenced_brokers" in trial.problems(), pause=1)
        trial.cluster.brokers[1].resume()
        trial.cluster.settle()
        time.sleep(3)
        trial.await_in_sync()
    hint = trial.await_problem("flapping_brokers", ["1"])
    assert "Stop broker 1 if" in hint
    trial.run_remedy("stop_flapping_broker", [1])
    trial.cluster.brokers[1].terminate()
    trial.await_writes()
    trial.start([1])


def silent_listener(trial: Trial) -> None:
    """The clients and the controller cannot reach broker 1, but the other brokers can."""
    # The controller checks the listeners of a broker at its first heartbeat after it is unfenced.
    time.sleep(3)
    drop_at_listener(trial, 1, [0, hosts.CONTROLLER_HOST])
    trial.await_problem("unreachable_brokers", ["1"])
    trial.await_remedy("check_broker_listeners", [1])
    trial.run_remedy("demote_broker", [1])
    trial.await_writes()
    drop_at_listener(trial, 1, [])
    trial.run_yakt("demote", "1", "--cancel")


def copied_address(trial: Trial) -> None:
    """Broker 1 restarts with the advertised address of broker 2."""
    server = trial.cluster.brokers[1]
    file = Path(server.command[-1])
    right_text = file.read_text()
    server.terminate()
    file.write_text(f"{right_text}\nadvertised.listeners=PLAINTEXT://{trial.cluster.broker_addresses[2]}\n")
    trial.start([1])
    trial.await_problem("shared_broker_addresses", ["1", "2"])
    trial.await_remedy("correct_broker_address", [1, 2])
    file.write_text(right_text)
    server.terminate()
    trial.start([1])


def other_cluster_id(trial: Trial) -> None:
    """Broker 1 gets new disks, which are formatted with another cluster id."""
    cluster, server = trial.cluster, trial.cluster.brokers[1]

    def empty_disks() -> None:
        for folder in (cluster.disk(1), metadata_dir(cluster, 1)):
            shutil.rmtree(folder)

    server.terminate()
    empty_disks()
    format_node(server.command[-1], random_cluster_id(), os.environ)
    server.start(wait=False)
    trial.await_problem("refused_brokers", ["1"])
    assert not trial.brokers_to_start(trial.problems()["fenced_brokers"]["hint"])
    command = printed_command(trial.await_remedy("format_broker", [1]), FILE=server.command[-1])
    server.kill()
    empty_disks()
    cluster.tools(command.replace(".sh", "", 1))
    trial.start([1])


def other_clusters_broker(trial: Trial) -> None:
    """A broker of another cluster has the addresses of these controllers."""
    cluster, model = trial.cluster, trial.cluster.brokers[1]
    host = cluster.broker_addresses[1].rpartition(":")[0]
    keys = {"process.roles": "broker", "node.id": 9, "listeners": f"PLAINTEXT://{host}:9", "log.dirs": cluster.disk(9)}
    path = cluster.write("9", cluster.common() | keys)
    format_node(path, random_cluster_id(), os.environ)
    server = cluster.brokers[9] = Server("other-cluster", [*model.command[:-1], path], model.start_pattern, os.environ)
    server.start(wait=False)
    trial.await_problem("refused_brokers", ["9"])
    trial.await_remedy("correct_brokers_controllers", [9])
    server.kill()
    cluster.write("9", cluster.common() | keys | {"controller.quorum.bootstrap.servers": f"{host}:10"})
    server.start(wait=False)
    until("the broker is no longer reported", lambda: not trial.problems(), 120, pause=1)
    cluster.brokers.pop(9).ensure_stopped()


def overridden_setting(trial: Trial) -> None:
    """A stored min.insync.replicas is lower than the one in the controller's file."""
    change = "--alter --entity-type brokers --entity-default --add-config min.insync.replicas=1"
    trial.cluster.tools(f"kafka-configs --bootstrap-controller {trial.cluster.at_controllers} {change}")
    trial.await_problem("ineffective_settings")
    trial.run_remedy("correct_setting")


def rack_down(trial: Trial) -> None:
    """Brokers 2 and 3 crash, and then broker 1, which has the newest records, is stopped."""
    for id in (2, 3):
        trial.cluster.brokers[id].kill()
    assert "brokers 2, 3" in trial.await_problem("offline_racks", ["south"])
    trial.await_remedy("check_rack", [2, 3])
    trial.cluster.brokers[1].terminate()
    trial.start([2, 3])
    hint = trial.await_problem("offline_partitions")
    assert trial.brokers_to_start(hint) == [1], hint
    trial.start([1])


def stale_broker(trial: Trial) -> None:
    """The metadata disk of broker 1 hangs, and broker 2 is to be maintained."""
    hang(metadata_dir(trial.cluster, 1))
    time.sleep(1)
    check = partial(run_yakt, "demote", "2", trial.cluster.at_controllers, "--if-can-stop")
    assert check().returncode == 2
    until("the check names the cause", lambda: "(its metadata stands still): broker 1" in check().stdout)
    trial.run_yakt("demote", "2", "--yes", "--wait", "1m")
    until("broker 3 has taken over", lambda: [it["leader"] for it in trial.partitions()] == [1, 1, 3, 3, 3, 3], 30)
    hang("")
    trial.await_writes()
    trial.run_yakt("demote", "2", "--cancel")


def protected_removal(trial: Trial) -> None:
    """Just after broker 1 has fallen silent, a tool leaves it the only replica of a protected partition."""
    cluster = trial.cluster

    def reassign(replicas: list[int]) -> None:
        """Sends the request to the controller. Kafka's tool could wait for the silent broker until it is fenced."""
        partition = struct.pack(">i", 0) + frames.array([struct.pack(">i", id) for id in replicas]) + frames.TAGS
        topics = frames.array([frames.text(trial.topic) + frames.array([partition]) + frames.TAGS])
        connection = frames.Connection(cluster.at_controllers)
        with connection.socket:
            answer = connection.call(ALTER_PARTITION_REASSIGNMENTS, 0, struct.pack(">i", 10_000) + topics + frames.TAGS)
        assert answer.take("ih")[1] == 0
        assert [answer.text(), answer.varint(), answer.text(), answer.varint()][2] == trial.topic
        assert answer.take("ih") == (0, 0), answer.text()

    assert run_yakt("policy", cluster.at_controllers, "--protect", trial.topic).returncode == 0
    reassign([1, 2])
    until("the replica on broker 3 is removed", lambda: trial.partitions()[0]["replicas"] == [1, 2])
    cluster.brokers[1].pause()
    reassign([1])
    until("broker 2 leads", lambda: trial.partitions()[0]["leader"] == 2)
    reassign([1, 2, 3])
    cluster.brokers[1].kill()
    for folder in (cluster.disk(1), metadata_dir(cluster, 1)):
        shutil.rmtree(folder)
    format_node(cluster.brokers[1].command[-1], cluster.id, os.environ)
    trial.start([1])
    assert run_yakt("policy", cluster.at_controllers, "--unprotect", trial.topic, "--yes").returncode == 0


CASES: dict[str, Callable[[Trial], None]] = {
    case.__name__.replace("_", "-"): case
    for case in (
        *(isolated_leader, hanging_disk, observed_hanging_disk, stale_metadata, stale_broker, protected_removal),
        *(flapping, silent_listener, copied_address, other_cluster_id, other_clusters_broker, overridden_setting, rack_down),
    )
}


def start_cluster(cluster: StockCluster) -> None:
    library, orders = Path(RUN, "hanging_disk.so"), Path(RUN, "hanging-folder")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("hanging_disk.c")], check=True)
    orders.write_bytes(bytes(ORDERS_BYTES))
    hosts.move_to_hosts(cluster)
    for id in RACKS:
        cluster.command_prefixes[id] += ["env", f"LD_PRELOAD={library}", f"HANGING_FOLDER={orders}"]
    cluster.add_controllers(**SETTINGS)
    for id, rack in RACKS.items():
        cluster.add_broker(id, wait=False, broker_rack=rack, metadata_log_dir=metadata_dir(cluster, id), **SETTINGS)
    cluster.await_brokers()


def main(names: str) -> None:
    cases = CASES if names == "all" else {name: CASES[name] for name in names.split(",")}
    _net = Net(seed=0, hosts=hosts.broker_host(max(RACKS)))
    with StockCluster("sick-brokers", 1, len(RACKS)) as cluster:
        start_cluster(cluster)
        for name, case in cases.items():
            note(f"{name}, {time.strftime('%T')}: {case.__doc__}")
            trial = Trial(cluster, name)
            case(trial)
            lost, acknowledged = trial.finish()
            say(f"{name}: {lost} of {acknowledged} acknowledged records are lost")
            assert lost == 0


if __name__ == "__main__":
    main(*sys.argv[1:])
