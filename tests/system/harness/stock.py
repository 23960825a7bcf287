"""Clusters of stock Apache Kafka brokers, for the cases that need whole ones: started, killed, watched.

The variables COMPAT, RUN, JAVA, CLASSPATH and SUBJECT must be set (compat/lib.sh).
The controllers are Apache's if the variable SUBJECT says so, else YAKt nodes; the brokers are always Apache's.
Waiting is for a line of a log or for an answer, never for a time.
"""

import base64
import json
import os
import re
import signal
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence

from harness import frames, observer, propagation
from harness.cluster import Cluster, free_address
from harness.node import YAKT, Node, format_storage
from harness.process import Process, start_together
from harness.progress import TIMEOUT_SECONDS, until

JAVA = os.environ["JAVA"].split()
COMPAT = os.environ["COMPAT"]
KAFKA_STORAGE_TOOL = [*JAVA, "kafka.tools.StorageTool"]
LIBS = next(it for it in os.environ["CLASSPATH"].split(":") if it.endswith("/*")).removesuffix("/*")
ON_YAKT = os.environ["SUBJECT"] != "kafka"
RUN = os.environ["RUN"]

# Where a cluster begins that is not told otherwise.
NEWEST = "4.4"
# What no broker may say: it would end, or have ended, because of what a controller told it. The log of
# a topic may say that its high watermark is not monotonic, for a moment after a change of leaders; and
# the metadata log is rightly dropped for a snapshot that goes further. Apache's controllers show brokers
# what is not committed yet, and may take it back when they fall; YAKt shows only what is committed.
TRUNCATION = r"|RaftManager.*(Truncated to offset|requested truncation)" if ON_YAKT else ""
FORBIDDEN = re.compile(
    r" FATAL |^(?!.*UnifiedLog partition=(?!__cluster_metadata)).*[Nn]on-monotonic|Encountered .*fault" + TRUNCATION
)


class Server(Process):
    """A process with its log in the folder of this run."""

    def __init__(self, name: str, command: list[str], start_pattern: str, environment: Mapping[str, str]) -> None:
        super().__init__(name, command, log_path(name), start_pattern, server_environment(environment))


def log_path(name: str) -> str:
    return os.path.join(RUN, name + ".log")


def server_environment(environment: Mapping[str, str]) -> dict[str, str]:
    """Without CLUSTER_ID, because the clusters of this file are formatted with ids of their own."""
    return {key: value for key, value in environment.items() if key != "CLUSTER_ID"} | {"COMPAT_LOG_LEVEL": "info"}


class JavaTools:
    """Kafka's command line tools in a JVM that stays, since to start one takes longer than most of them run."""

    # Tools says that it has no such tool, and so that all before it is done.
    END = "end-of-tools"

    def __init__(self, log):
        self.log, self.process = log, None

    def run(self, lines, seconds):
        """What they print; a JVM in which one does not end in time is ended, and TimeoutError raised."""
        if self.process is None:
            with open(self.log, "ab") as log:
                self.process = subprocess.Popen(
                    [*JAVA, "Tools"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
                )
        too_long = threading.Timer(seconds, self.process.kill)
        too_long.start()
        self.process.stdin.write("\n".join([*lines, self.END]) + "\n")
        self.process.stdin.flush()
        output = ""
        for line in self.process.stdout:
            if line == f"$ {self.END}\n":
                self.process.stdout.readline()
                too_long.cancel()
                return output
            output += line
        self.ensure_stopped()
        raise TimeoutError(f"in {seconds} s there is no end of: {' '.join(lines)}")

    def ensure_stopped(self):
        if self.process is not None:
            self.process.kill()
            self.process.wait()
        self.process = None


class StockCluster(Cluster):
    """Controllers 3001.. and brokers 1.., on ports of their own, with data in a folder of this run."""

    def __init__(self, name, controllers, brokers):
        addresses = {3001 + i: free_address() for i in range(controllers)}
        super().__init__(os.path.join(RUN, name), "stock-" + str(int(time.time())), addresses)
        os.makedirs(self.folder)
        self.broker_addresses = {1 + i: free_address() for i in range(brokers)}
        self.at_controllers = ",".join(self.controller_addresses.values())
        self.at_brokers = ",".join(self.broker_addresses.values())
        self.name = name
        # By node id: what precedes the command of a node, such as the change to its network namespace.
        self.command_prefixes = {}
        self.java_tools = JavaTools(log_path(name + "-tools"))
        # YAKt shows clients the way; Apache's controllers leave that to the brokers.
        self.at_start = self.at_controllers if ON_YAKT else self.at_brokers

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("told to end"))
        return self

    def __exit__(self, *_):
        self.kill_all()
        self.java_tools.ensure_stopped()

    def common(self):
        """What brokers and controllers have to agree on; small, for the sake of speed."""
        copies = min(3, len(self.broker_addresses))
        return {
            "controller.quorum.bootstrap.servers": self.at_controllers,
            "controller.listener.names": "CONTROLLER",
            "offsets.topic.num.partitions": 5,
            "offsets.topic.replication.factor": copies,
            "transaction.state.log.num.partitions": 5,
            "transaction.state.log.replication.factor": copies,
            "transaction.state.log.min.isr": min(2, copies),
            "min.insync.replicas": min(2, copies),
            "default.replication.factor": copies,
            # A loaded machine keeps a broker from speaking for seconds; one whose session ends leads nothing any more.
            "broker.session.timeout.ms": 15_000,
        }

    def new_node(self, name: object, *arguments: str, http: str = "", prefix: Sequence[str] = ()) -> Node:
        name = f"{self.name}-{name}"
        return Node(name, arguments, log_path(name), http, prefix=prefix, environment=server_environment(os.environ))

    def declare_controllers(self):
        """YAKt nodes as unit files have them: they format empty directories under the cluster's id. None is started."""
        for id in self.controller_addresses:
            self.declare_controller(id, self.common())

    def add_controllers(self, release=NEWEST, voters=None, users=None, listeners=None, **more):
        """Formats and starts all of them, at the metadata.version of this release.

        All are voters, or those with the ids that are named; the others can be added. The passwords of `users` are
        there from the start; `listeners` are more of them, with the port that each controller has for it."""
        paths = {}
        for id, address in self.controller_addresses.items():
            properties = self.common() | {
                "process.roles": "controller",
                "node.id": id,
                "listeners": f"CONTROLLER://{address}",
                "log.dirs": self.disk(id),
            }
            for name, at in (listeners or {}).items():
                properties["listeners"] += f",{name}://127.0.0.1:{at[id]}"
            properties |= {key.replace("_", "."): value for key, value in more.items()}
            if ON_YAKT:
                self.http[id] = free_address()
                properties["yakt.http.listeners"] = f"http://{self.http[id]}"
            paths[id] = self.write(str(id), properties)
        voters = voters or list(paths)
        initial = ",".join(f"{id}@{self.controller_addresses[id]}:{directory_id(id)}" for id in voters)
        for id, path in paths.items():
            options = ["--initial-controllers", initial] if id in voters else ["--no-initial-controllers"]
            for user, password in (users or {}).items():
                options += ["--add-scram", f"SCRAM-SHA-512=[name={user},password={password}]"]
            format_node(path, self.id, os.environ, *options, "--release-version", release)
            prefix = self.command_prefixes.get(id, [])
            if ON_YAKT:
                self.controllers[id] = self.new_node(id, path, http=self.http[id], prefix=prefix)
            else:
                command = [*prefix, *JAVA, "-Xmx256m", "kafka.Kafka", path]
                self.controllers[id] = Server(f"{self.name}-{id}", command, "Kafka Server started", os.environ)
        self.start_controller_processes()

    def start_controller_processes(self) -> None:
        start_together(self.controllers.values())
        self.wait_for_leader()

    def add_broker(self, id, wait=True, version=None, **more):
        """Formats and starts a broker with an empty directory, of an older version if one is named."""
        address = self.broker_addresses[id]
        properties = self.common() | {
            "process.roles": "broker",
            "node.id": id,
            "broker.rack": "abc"[(id - 1) % 3],
            "listeners": f"PLAINTEXT://{address}",
            "log.dirs": self.disk(id),
            "log.cleaner.dedupe.buffer.size": 10485760,
            "log.initial.task.delay.ms": 500,
            "log.retention.check.interval.ms": 500,
            "group.initial.rebalance.delay.ms": 0,
        }
        properties |= {key.replace("_", "."): value for key, value in more.items()}
        path = self.write(str(id), properties)
        format_node(path, self.id, environment_of(version))
        command = [*self.command_prefixes.get(id, []), *JAVA, "-Xmx320m", "kafka.Kafka", path]
        self.brokers[id] = Server(f"{self.name}-{id}", command, r"Kafka Server started", environment_of(version))
        self.brokers[id].start(wait=False)
        if wait:
            self.await_brokers()

    def replace_broker(self, id, version=None):
        """Stops a broker in good order, and starts one of another version on what it leaves behind."""
        old = self.brokers[id]
        old.terminate()
        self.brokers[id] = Server(old.name, old.command, old.start_pattern, environment_of(version))
        self.brokers[id].start(wait=False)
        self.await_brokers()

    def await_brokers(self):
        """Waits until all that run are up, and show clients each other."""
        for id in self.running(self.brokers):
            self.brokers[id].wait_up()
        self.settle()

    def settle(self):
        """Waits until all brokers that run answer by what is committed now."""
        propagation.settle(
            [self.controller_addresses[id] for id in self.running(self.controllers)],
            [self.broker_addresses[id] for id in self.running(self.brokers)],
        )

    def describe_quorum(self, id):
        """(leader, epoch, high watermark) as this controller tells it; None while it cannot."""
        return observer.describe_quorum(self.controller_addresses[id])

    def leader(self):
        """Node id of the active controller; None while there is none."""
        for id in self.running(self.controllers):
            quorum = self.describe_quorum(id)
            if quorum is not None and quorum[0] >= 0:
                return quorum[0]
        return None

    def wait_for_leader(self):
        """The same, as soon as there is one."""
        return until("a controller leads", self.leader)

    def epoch_and_high_watermark(self):
        """(epoch, high watermark) of the active controller."""
        return until("the active controller tells how it stands", self.try_epoch_and_high_watermark)

    def try_epoch_and_high_watermark(self):
        leader = self.leader()
        quorum = leader and self.describe_quorum(leader)
        return quorum[1:] if quorum and quorum[2] >= 0 else None

    def read_log(self):
        """The committed metadata log from offset 0 on, as the active controller serves it to an observer."""
        log, offset, last_epoch = b"", 0, 0
        connection, leader = None, None
        while True:
            epoch, end = self.epoch_and_high_watermark()
            if offset >= end:
                return log
            current = self.wait_for_leader()
            if current != leader:
                leader, connection = current, frames.Connection(self.controller_addresses[current])
            records = observer.fetch(connection, epoch, offset, last_epoch)
            for first, size, batch_epoch, last_delta in observer.batches(records):
                offset, last_epoch = first + last_delta + 1, batch_epoch
                log += records[:size]
                records = records[size:]

    def dump_log(self):
        """The whole metadata log, as kafka-dump-log prints it."""
        path = os.path.join(self.folder, "00000000000000000000.log")
        with open(path, "wb") as file:
            file.write(self.read_log())
        return self.tools(f"kafka-dump-log --cluster-metadata-decoder --files {path}")

    def tools(self, *lines, seconds=TIMEOUT_SECONDS):
        """What Kafka's command line tools say, all in one JVM."""
        output = self.java_tools.run(lines, seconds)
        for text, name in [(self.id, "CLUSTER_ID"), (self.folder, "FOLDER")]:
            output = output.replace(text, name)
        return output

    def check_brokers(self):
        """Nobody ended by itself, and nobody said what no broker may say."""
        for server in self.brokers.values():
            if server.is_started():
                server.check_alive()
            with open(server.log, errors="replace") as log:
                for line in log:
                    if FORBIDDEN.search(line):
                        raise SystemExit(f"{server.name} said: {line}")
        for server in self.controllers.values():
            if server.is_started():
                server.check_alive()


def older_version(release: str) -> str:
    """The patch of this release that older-brokers.txt names."""
    with open(os.path.join(COMPAT, "older-brokers.txt")) as file:
        return next(version for version in file.read().split() if version.startswith(release + "."))


def environment_of(version):
    """The environment of a process of this version, or with None of the newest."""
    return dict(os.environ, CLASSPATH=f"{LIBS}-{version}/*") if version else os.environ


def directory_id(number):
    """A directory id as Kafka writes one, told from the others by its number."""
    return base64.urlsafe_b64encode(struct.pack(">QQ", 0x5354_4F43_4B00_4000, 0x8000_0000_0000_0000 + number)).decode()[:22]


def parse_dump(text):
    """Type and fields of the records in what kafka-dump-log --cluster-metadata-decoder printed."""
    payloads = re.findall(r"(?m) payload: (\{.*\})$", text)
    return [(it["type"], it["data"]) for it in map(json.loads, payloads)]


def format_node(path, cluster, environment, *more):
    on_yakt = "process.roles=controller" in open(path).read() and ON_YAKT
    format_storage(path, cluster, *more, tool=[YAKT] if on_yakt else KAFKA_STORAGE_TOOL, environment=environment)


def format_with_kafka(path, cluster, *more, version=None):
    """The same for a controller of Apache's, whatever the subject is."""
    format_storage(path, cluster, *more, tool=KAFKA_STORAGE_TOOL, environment=environment_of(version))
