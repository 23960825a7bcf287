"""Servers with process.roles=broker,controller become brokers, and YAKt takes over their quorum."""

import os
import re
import shutil
import sys
from pathlib import Path

from harness import clients, observer, ports, propagation
from harness.node import YAKT, run_yakt
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import JAVA, NEWEST, Server, StockCluster, directory_id, environment_of, format_with_kafka

PARTITIONS = 6
RECORDS = [str(number) for number in range(2_000)]
# What Kafka's log says when it is started on the directory of a YAKt node.
REFUSED = "belongs to a YAKt controller"


class CombinedCluster(StockCluster):
    """Each server has a broker and a controller under one id."""

    def __init__(self, name: str, servers: int, version: str | None, is_static: bool) -> None:
        super().__init__(name, servers, servers)
        self.version, self.is_static = version, is_static
        self.controller_addresses = dict(zip(self.broker_addresses, self.controller_addresses.values(), strict=True))
        self.voters = ",".join(f"{id}@{at}" for id, at in self.controller_addresses.items())

    def path(self, id: int, role: str = "") -> str:
        return os.path.join(self.folder, f"server-{id}{role}.properties")

    def start_combined(self) -> None:
        initial = ",".join(f"{id}@{at}:{directory_id(id)}" for id, at in self.controller_addresses.items())
        for id, at in self.controller_addresses.items():
            listeners = f"PLAINTEXT://{self.broker_addresses[id]},CONTROLLER://{at}"
            properties = self.common() | {
                "process.roles": "broker,controller",
                "node.id": id,
                "listeners": listeners,
                "advertised.listeners": listeners,
                "inter.broker.listener.name": "PLAINTEXT",
                "log.dirs": f"{self.disk(id)},{self.disk(id)}-more",
            }
            if self.is_static:
                properties |= {"controller.quorum.bootstrap.servers": None, "controller.quorum.voters": self.voters}
            path = self.write(f"server-{id}", properties)
            whom = [] if self.is_static else ["--initial-controllers", initial]
            format_with_kafka(path, self.id, *whom, version=self.version)
            self.brokers[id] = self.kafka(f"combined-{id}", path)
            self.brokers[id].start(wait=False)
        for server in self.brokers.values():
            server.wait_up()
        # A client closes its connection to a broker that another one does not list yet.
        for at in self.broker_addresses.values():
            until(f"{at} lists all brokers", lambda at=at: self.count_brokers(at) == len(self.brokers))

    @staticmethod
    def count_brokers(at: str) -> int:
        return len(clients.admin(at).list_topics(timeout=TIMEOUT_SECONDS).brokers)

    def kafka(self, name: str, path: str) -> Server:
        command = [*JAVA, "-Xmx320m", "kafka.Kafka", path]
        return Server(f"{self.name}-{name}", command, r"Kafka Server started", environment_of(self.version))

    def yakt(self, *words: str, fails: bool = False) -> str:
        done = run_yakt(*words)
        note(done.stdout + done.stderr)
        assert (done.returncode != 0) == fails, done.stdout + done.stderr
        return done.stdout + done.stderr

    def take_over(self) -> None:
        """As the manual says."""
        for id in self.brokers:
            told = self.yakt("split", self.path(id))
            assert f"node {1000 + id};" in told and "yakt broker-only" in told, told
        first = self.path(1, "-controller")
        if len(self.brokers) == 1:
            self.brokers[1].terminate()
            self.yakt("take-over", "-c", first, "--from", self.disk(1))
        else:
            self.follow(first)
        self.controller_addresses = {1000 + id: at for id, at in self.controller_addresses.items()}
        for id in self.brokers:
            self.http[1000 + id] = f"127.0.0.1:{ports.take()}"
            options = ["--cluster-id", self.id, "--override", f"yakt.http.listeners=http://{self.http[1000 + id]}"]
            self.controllers[1000 + id] = self.new_node(f"yakt-{id}", self.path(id, "-controller"), *options)
            self.controllers[1000 + id].start()
            self.wait_for_leader()

    def follow(self, path: str) -> None:
        words = ["take-over", "-c", path, "--follow", self.at_controllers]
        self.yakt(*words, "--check")
        follower = Server(f"{self.name}-follower", [YAKT, *words], "Stop all controllers except the leader", os.environ)
        follower.start()
        self.yakt(*words, fails=True)  # the directory is in use
        # The brokers of the servers that are left stay a majority's until the last one.
        leader = until("a controller leads", lambda: self.leader_of(self.controller_addresses.values()))
        followers = [server for id, server in self.brokers.items() if id != leader]
        # The leader resigns three seconds after its last fetch, so no kill waits for the end of another process.
        for server in followers:
            server.process.kill()
        for server in followers:
            server.ensure_stopped()
        follower.wait_line(f"Stop controller {leader} now")
        self.brokers[leader].kill()
        assert follower.process.wait(TIMEOUT_SECONDS) == 0

    def leader_of(self, addresses) -> int | None:
        told = [observer.describe_quorum(it) for it in addresses]
        return next((it[0] for it in told if it and it[0] >= 0), None)

    def become_brokers(self) -> None:
        for id in self.brokers:
            words = ["broker-only", "-c", self.path(id, "-broker")]
            before = listing(self.disk(id))
            assert "Nothing has changed yet" in self.yakt(*words) and listing(self.disk(id)) == before
            self.yakt(*words, "--yes")
            self.yakt(*words, "--undo")
            assert listing(self.disk(id)) == before, "what is undone is as it was"
            self.yakt(*words, "--yes")
            self.brokers[id] = self.kafka(f"broker-{id}", self.path(id, "-broker"))
            self.brokers[id].start(wait=False)
        self.await_brokers()

    def check_undo_is_refused(self) -> None:
        """A broker that has connected knows more than the old controllers."""
        self.brokers[1].terminate()
        said = self.yakt("broker-only", "-c", self.path(1, "-broker"), "--undo", fails=True)
        assert "yakt hand-back" in said, said

    def described(self) -> str:
        """Waits for leaders first: YAKt elects one among killed brokers only after it has compared their logs."""
        clients.await_leaders(self.at_brokers, "orders", PARTITIONS)
        propagation.level(list(self.broker_addresses.values()))
        told = self.tools(f"kafka-topics --bootstrap-server {self.at_brokers} --describe")
        return re.sub(r"Leader: \S+|Isr: \S+|\s*(Last)?(Known)?Elr:.*", "", told)

    def check_nothing_dropped(self) -> None:
        for id in self.brokers:
            for folder in (self.disk(id), f"{self.disk(id)}-more"):
                dropped = [name for name in os.listdir(folder) if name.endswith(("-stray", "-delete", "-future"))]
                assert not dropped, f"broker {id} has dropped {dropped}"

    def start_kafka_on_yakts_directory(self) -> None:
        """By an old unit file: refused. Where an earlier release left no guard, YAKt sets Kafka's empty log aside."""
        (id,) = self.controllers
        self.controllers[id].terminate()
        directory = re.search(r"(?m)^log.dirs=(.*)$", Path(self.path(1, "-controller")).read_text())[1]
        old = self.common() | {
            "process.roles": "controller",
            "node.id": id,
            "listeners": f"CONTROLLER://{self.controller_addresses[id]}",
            "controller.quorum.bootstrap.servers": None,
            "controller.quorum.voters": f"{id}@{self.controller_addresses[id]}",
            "log.dirs": directory,
        }
        kafka = self.kafka("by-mistake", self.write("by-mistake", old))
        before = listing(directory)
        kafka.start(wait=False)
        status = kafka.process.wait(TIMEOUT_SECONDS)
        said = REFUSED in Path(kafka.log).read_text(errors="replace")
        say(f"Kafka on YAKt's directory ends by itself: {status != 0}, and says why: {said}")
        assert [it for it in listing(directory) if ".lock" not in it] == [it for it in before if ".lock" not in it]

        os.remove(os.path.join(directory, "__cluster_metadata-0", "leader-epoch-checkpoint"))
        kafka.start()
        until("Kafka's controller leads", lambda: self.leader_of([self.controller_addresses[id]]))
        kafka.terminate()
        self.controllers[id].start()
        moved = self.controllers[id].find_in_log("began an empty metadata log there")
        say(f"without the guard it begins an empty log, which YAKt sets aside: {bool(moved)}")
        self.wait_for_leader()
        self.settle()


def listing(folder: str) -> list[str]:
    """All files below this folder, with their sizes."""
    found = [os.path.join(at, name) for at, _, names in os.walk(folder) for name in names]
    return sorted(f"{os.path.relpath(it, folder)} {os.path.getsize(it)}" for it in found)


def move(servers: int, version: str | None = None, is_static: bool = False, is_short: bool = False) -> None:
    kind = "static" if is_static else "dynamic"
    with CombinedCluster(f"combined-{servers}-{version}-{kind}", servers, version, is_static) as cluster:
        cluster.start_combined()
        at = cluster.at_brokers
        clients.create_topic(at, "orders", PARTITIONS)
        assert clients.produce(at, "orders", RECORDS) == len(RECORDS)
        before = cluster.described()
        cluster.take_over()
        cluster.become_brokers()
        if is_short:
            cluster.start_kafka_on_yakts_directory()
        after = cluster.described()
        assert "orders" in before and before == after, f"{before}\nis now\n{after}"
        clients.create_topic(at, "letters", 3)
        clients.produce(at, "orders", ["last"])
        read = [value for values in clients.read_all(at, "orders").values() for value in values]
        assert sorted(read) == sorted([*RECORDS, "last"]), f"{len(read)} records are there"
        cluster.check_undo_is_refused()
        cluster.check_nothing_dropped()
        cluster.check_brokers()
        say(f"{servers} combined, {kind} voters: the brokers kept their ids, their directories and all records")
        folder = cluster.folder
    shutil.rmtree(folder)


if __name__ == "__main__":
    if sys.argv[1:] == ["short"]:
        move(1, is_short=True)
    else:
        for release in sys.argv[1:]:
            say(f"Kafka {release}")
            version = None if release == NEWEST else release
            for servers, is_static in [(1, False), (1, True), (3, False), (3, True)]:
                move(servers, version, is_static)
