"""Runs Kafka's VerifiableProducer, VerifiableConsumer and TransactionalMessageCopier, and gives their events to the judge."""

import json
import subprocess
import threading
from collections import Counter
from collections.abc import Callable
from typing import IO

import soak_judge
from soak_cluster import JAVA, WAIT_SECONDS, SoakCluster
from soak_records import Event, Ranges, RecordJudge
from soak_topics import COPY, INPUT

from harness import stock
from harness.process import Process
from harness.progress import note

RECORDS_PER_SECOND, KEYS, RECORDS_PER_TRANSACTION = 10, 60, 20
# The line before the exception that ends the copier.
FATAL_ERROR = b"Shutting down after unexpected error"
# The verifiable producer does not retry by default.
PRODUCER_SETTINGS: dict[str, object] = {
    "enable.idempotence": "true",
    "retries": 2**31 - 1,
    "delivery.timeout.ms": WAIT_SECONDS * 1000,
    "max.block.ms": WAIT_SECONDS * 1000,
    "request.timeout.ms": 10_000,
    "linger.ms": 200,
}
CONSUMER_SETTINGS: dict[str, object] = {"isolation.level": "read_committed", "default.api.timeout.ms": WAIT_SECONDS * 1000}


class Tool(Process):
    """A class of kafka-tools. Its events are not stored; its other output goes to its log."""

    def __init__(self, name: str, tool: str, arguments: list[str], on_event: Callable[[Event], None], lock: threading.Lock) -> None:
        command = [*JAVA, "-Xms16m", "-Xmx96m", f"org.apache.kafka.tools.{tool}", *arguments]
        super().__init__(name, command, stock.log_path(name))
        self.on_event, self.lock = on_event, lock
        self.reader = threading.Thread()
        # The exception that has ended the last start, followed by its causes.
        self.failure = ""

    def start(self, wait: bool = False) -> None:
        self.failure = ""
        self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.reader = threading.Thread(target=self.read, args=(self.process.stdout,), name=self.name, daemon=True)
        self.reader.start()

    def read(self, output: IO[bytes]) -> None:
        previous = b""
        with output, open(self.log, "ab", buffering=0) as log:
            for line in output:
                if line.startswith(b'{"'):
                    with self.lock:
                        self.on_event(json.loads(line))
                else:
                    log.write(line)
                    if FATAL_ERROR in previous:
                        self.failure = line.decode(errors="replace").strip()
                    elif self.failure and line.startswith(b"Caused by:"):
                        self.failure += " " + line.decode(errors="replace").strip()
                previous = line


class Clients:
    """A producer writes to one topic, the copier copies it in transactions, and a consumer reads each of the two topics.

    The copier exits when it has copied what was there at its start, so the run starts it again and again."""

    def __init__(self, cluster: SoakCluster, count_broker_isolations: Callable[[], int]) -> None:
        # The lock protects the judge.
        self.judge, self.lock = RecordJudge(), threading.Lock()
        self.copier_has_begun = False
        self.copier_errors: Counter[str] = Counter()
        self.count_broker_isolations, self.isolations_before_copier = count_broker_isolations, 0
        servers = ["--bootstrap-server", cluster.at_brokers, "--command-config"]
        arguments = [*servers, cluster.client_file("load", "producer", PRODUCER_SETTINGS), "--topic", INPUT, "--acks=-1"]
        arguments += ["--throughput", str(RECORDS_PER_SECOND), "--repeating-keys", str(KEYS)]
        self.producer = Tool("producer", "VerifiableProducer", arguments, self.judge.on_producer_event, self.lock)
        self.consumers = []
        for topic in (INPUT, COPY):
            name = f"{topic}-consumer"
            arguments = [*servers, cluster.client_file("load", name, CONSUMER_SETTINGS), "--topic", topic, "--group-id", name]
            arguments += ["--verbose", "--enable-autocommit"]
            self.consumers.append(Tool(name, "VerifiableConsumer", arguments, self.judge.on_consumer_event, self.lock))
        arguments = ["--broker-list", cluster.at_plaintext, "--input-topic", INPUT, "--output-topic", COPY]
        arguments += ["--input-partition=0", "--group-mode", "--use-group-metadata", "--consumer-group=copier"]
        arguments += ["--transactional-id=copier", "--enable-random-aborts", f"--transaction-size={RECORDS_PER_TRANSACTION}"]
        arguments += [f"--transaction-timeout={WAIT_SECONDS * 1000}"]
        self.copier = Tool("copier", "TransactionalMessageCopier", arguments, self.on_copier_event, self.lock)
        self.permanent = [self.producer, *self.consumers]
        self.all = [*self.permanent, self.copier]

    def on_copier_event(self, event: Event) -> None:
        self.copier_has_begun |= event.get("consumed", 0) > 0

    def is_copier_running(self) -> bool:
        """Ends the run if the copier has failed for a reason that the faults do not explain."""
        status = self.copier.exit_status()
        if status is not None:
            self.copier.reader.join()
            self.copier.ensure_stopped()
            if status != 0:
                was_broker_isolated = self.count_broker_isolations() > self.isolations_before_copier
                kind = soak_judge.expected_copier_error(self.copier.failure, was_broker_isolated)
                if kind is None:
                    raise SystemExit(f"the copier exited with status {status}, see {self.copier.log}: {self.copier.failure}")
                self.copier_errors[kind] += 1
                note(f"the copier has exited with an expected error: {self.copier.failure}")
        return self.copier.is_started()

    def ensure_copier_runs(self) -> None:
        if not self.is_copier_running():
            self.copier_has_begun = False
            self.isolations_before_copier = self.count_broker_isolations()
            self.copier.start()

    def acknowledged(self) -> Ranges:
        with self.lock:
            return self.judge.acknowledged.values.copy()

    def ask(self, question: Callable[[RecordJudge], list[str]]) -> list[str]:
        with self.lock:
            return question(self.judge)
