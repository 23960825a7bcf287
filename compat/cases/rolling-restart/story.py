"""A rolling restart of three brokers under load. The producer's longest waits are printed on standard error."""

import collections
import os
import re
import socket
import subprocess
import textwrap
from pathlib import Path

from confluent_kafka import KafkaError, Message

from harness import clients
from harness.moves_cluster import spread
from harness.node import YAKT
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import COMPAT, ON_YAKT, StockCluster, parse_dump

BROKERS = [1, 2, 3]
PARTITIONS = 12
MIN_ISR = 2
TOPIC = "account"
# New brokers are slow. The restarts begin when no record of a round has waited this long, or after so many rounds.
WARM_MS, WARM_UP_ROUNDS_MAX = 300, 15

# Stands in for ssh: passes the host name to this test, and returns when the broker's new process is started.
SSH = """#!{python}
import socket, sys
connection = socket.create_connection(("127.0.0.1", {port}))
connection.sendall(sys.argv[1].encode() + b"\\n")
sys.exit(connection.recv(1) != b"0")
"""


class TimedVerifier(clients.RecordVerifier):
    """Keeps the longest time from the send of a record to its acknowledgement."""

    longest = 0.0

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        self.longest = max(self.longest, message.latency() or 0.0)
        super().delivered(error, message)

    def take_longest_ms(self) -> int:
        """The longest wait since the last call, including that of the records that are sent now."""
        self.wait_for_progress(50)
        longest, self.longest = self.longest, 0.0
        return round(longest * 1000)


class RollingRestart:
    def __init__(self, cluster: StockCluster, verifier: TimedVerifier) -> None:
        self.cluster, self.verifier = cluster, verifier
        self.admin = clients.admin(cluster.at_brokers)
        self.stop_waits: list[int] = []
        self.other_waits: list[int] = []

    def restart(self, id: int) -> None:
        """As `systemctl restart`: it returns when the new process exists."""
        self.other_waits.append(self.verifier.take_longest_ms())
        self.cluster.brokers[id].terminate()
        self.stop_waits.append(self.verifier.take_longest_ms())
        self.cluster.brokers[id].start(wait=False)

    def run_loop_of_the_manual(self) -> None:
        page = Path(COMPAT, "../docs/conventions.md").read_text()
        loop = textwrap.dedent(re.findall(r"(?ms)^ +for node in b1=101 b2=102 b3=103; do$.*?^ +done$", page)[0])
        assert len(loop.splitlines()) == 6, loop
        loop = "set -e\n" + loop.replace("b1=101 b2=102 b3=103", " ".join(f"broker-{id}={id}" for id in BROKERS))
        programs = Path(self.cluster.folder, "bin")
        programs.mkdir()
        (programs / "yakt").symlink_to(os.path.abspath(YAKT))
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.settimeout(TIMEOUT_SECONDS)
            (programs / "ssh").write_text(SSH.format(python=os.environ["PYTHON"], port=server.getsockname()[1]))
            (programs / "ssh").chmod(0o755)
            environment = {"PATH": f"{programs}:{os.environ['PATH']}", "CONTROLLERS": self.cluster.at_controllers}
            shell = subprocess.Popen(["sh", "-c", loop], env=environment, stdout=2)
            try:
                for id in BROKERS:
                    connection, _ = server.accept()
                    with connection:
                        assert connection.makefile().readline() == f"broker-{id}\n"
                        until(f"broker {id} leads nothing", lambda id=id: id not in self.leaders().values(), 30)
                        self.restart(id)
                        connection.sendall(b"0")
                assert shell.wait(TIMEOUT_SECONDS) == 0
            finally:
                shell.kill()

    def run_with_sigterm_alone(self) -> None:
        """Each broker gets its leaders back before the next one stops, as in the loop of the manual."""
        for id in BROKERS:
            self.restart(id)
            self.cluster.await_brokers()
            until("all replicas are in sync", self.is_in_sync)
            options = "--election-type preferred --all-topic-partitions"
            self.cluster.tools(f"kafka-leader-election --bootstrap-server {self.cluster.at_brokers} {options}")

    def is_in_sync(self) -> bool:
        partitions = clients.described(self.admin, TOPIC).values()
        return len(partitions) == PARTITIONS and all(len(it.isrs) == len(BROKERS) for it in partitions)

    def leaders(self) -> dict[int, int]:
        return until("the leaders are known", lambda: clients.leaders(self.admin, TOPIC))


def main() -> None:
    with StockCluster("rolling-restart", controllers=1, brokers=len(BROKERS)) as cluster:
        cluster.add_controllers(auto_leader_rebalance_enable="false")
        for id in BROKERS:
            cluster.add_broker(id, wait=False, log_index_size_max_bytes=65_536)
        cluster.await_brokers()
        clients.create_topic_at(cluster.at_brokers, TOPIC, spread(BROKERS, PARTITIONS, 3))
        verifier = TimedVerifier(cluster.at_brokers, TOPIC)
        rolling = RollingRestart(cluster, verifier)
        for _ in range(WARM_UP_ROUNDS_MAX):
            verifier.wait_for_progress(400)
            before = verifier.take_longest_ms()
            if before < WARM_MS:
                break
        if ON_YAKT:
            rolling.run_loop_of_the_manual()
        else:
            rolling.run_with_sigterm_alone()
        cluster.await_brokers()
        rolling.other_waits.append(verifier.take_longest_ms())
        longest = max(rolling.stop_waits + rolling.other_waits)
        note(f"longest wait of the producer: {longest} ms; without a restart: {before} ms")
        note(f"  while each broker stops: {rolling.stop_waits}; before, between and after that: {rolling.other_waits}")
        say(f"leaders of each broker: {sorted(collections.Counter(rolling.leaders().values()).items())}")
        say(f"records lost, repeated or out of order: {verifier.close()}")
        records = parse_dump(cluster.dump_log())
        say(f"registrations of brokers: {sum(kind == 'REGISTER_BROKER_RECORD' for kind, _ in records)}")
        changes = [fields for kind, fields in records if kind == "PARTITION_CHANGE_RECORD"]
        say(f"smallest ISR in the metadata log: {min(len(it['isr']) for it in changes if 'isr' in it)} of at least {MIN_ISR}")
        say(f"changes that leave no leader: {sum(it.get('leader') == -1 for it in changes)}")
        cluster.check_brokers()


main()
