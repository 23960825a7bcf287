"""Broker 1 returns with a new directory id and without two of its logs, while brokers 2 and 3 are down. Then the cluster
migrates to Apache's controller, once with `yakt hand-back` and once with `yakt export`. Both need the code of the marks.

| topic | replicas | who has all records | what Apache's controller needs |
|---|---|---|---|
| waiting | 1, 3 | broker 3, in the ELR | step 2: the start of that broker |
| orders | 3, 1, 2 | broker 2, the last leader, which has crashed | step 3: an unclean election, which would choose broker 3 |
| payments | 3, 1 | broker 1, whose replica is marked | step 4: the start of that broker |
"""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path

from harness import clients
from harness.cluster import free_address
from harness.migration_cluster import MigrationCluster
from harness.node import run_yakt
from harness.process import start_together
from harness.progress import note, say, until
from harness.stock import COMPAT, JAVA, format_node

TOPICS = {"waiting": ([1, 3], 2), "orders": ([3, 1, 2], 2), "payments": ([3, 1], 1)}
TOOLS = {"kafka-topics.sh": "TopicCommand", "kafka-log-dirs.sh": "LogDirsCommand", "kafka-leader-election.sh": "LeaderElectionCommand"}
CONTROLLER = 3001
# An election that Apache's controller allows follows the start of a broker within this time.
ELECTION_SECONDS = 5


class OutageCluster(MigrationCluster):
    def begin_outage(self) -> None:
        self.voters = self.static_voters()
        self.written = dict.fromkeys(TOPICS, 0)
        self.http[CONTROLLER] = free_address()
        # The controller cannot ask brokers for their logs, so it waits for an operator.
        keys = {"yakt.http.listeners": f"http://{self.http[CONTROLLER]}", "yakt.moves.sizes": "false"}
        self.file = self.write(f"yakt-{CONTROLLER}", self.of_controller(CONTROLLER, "yakt") | keys)
        self.controllers[CONTROLLER] = self.new_node("yakt", self.file, "--cluster-id", self.id)
        self.controllers[CONTROLLER].start()
        for id in self.broker_addresses:
            self.add_broker(id, wait=False)
        self.await_brokers()
        for topic, (replicas, min_isr) in TOPICS.items():
            clients.create_topic_on(self.at_brokers, topic, replicas, min_insync_replicas=str(min_isr))
        self.produce(*TOPICS)
        self.brokers[3].terminate()
        self.produce("orders", "payments")
        self.brokers[1].terminate()
        self.brokers[2].kill()
        until("broker 2 is fenced", lambda: self.http_json(CONTROLLER, "/v1/topics/orders")["partitions"][0]["leader"] != 2)

        os.remove(Path(self.disk(1), "meta.properties"))
        for topic in ("waiting", "orders"):
            shutil.rmtree(Path(self.disk(1), f"{topic}-0"))
        format_node(os.path.join(self.folder, "1.properties"), self.id, os.environ)
        self.start_brokers(1)
        until("the replicas are marked", lambda: "broker 2: orders-0" in self.plan() and "payments-0" in self.plan())

    def plan(self) -> str:
        return run_yakt("hand-back", self.at_controllers, "--to", "4001").stderr

    def check_refused(self, *words: str) -> None:
        done = run_yakt(*words)
        assert done.returncode == 1 and "only after a confirmation" in done.stderr, done.stderr
        say("without the code, it is refused")

    def hand_back_with_code(self) -> None:
        plan = self.plan()
        show_partitions(plan)
        self.hand_back((4001,), "--confirm", plan.split()[-1])

    def transfer_quorum(self, *words: str) -> None:
        """Nothing but the marks prevents the migration now."""
        self.check_refused(*words[: words.index("--confirm")], "--yes")
        super().transfer_quorum(*words)

    def export_with_code(self) -> None:
        code = self.plan().split()[-1]
        self.controllers[CONTROLLER].terminate()
        output = os.path.join(self.folder, "refused")
        self.check_refused("export", "-c", self.file, "--controllers", f"{CONTROLLER}@{self.at_controllers}", "-o", output)
        assert not os.path.exists(output)
        self.controllers[CONTROLLER].start()
        self.wait_for_leader()
        self.to_apache("--confirm", code)

    def produce(self, *topics: str) -> None:
        for topic in topics:
            first = self.written[topic]
            assert clients.produce(self.at_brokers, topic, range(first, first + 100)) == 100
            self.written[topic] += 100

    def start_brokers(self, *ids: int) -> None:
        start_together([self.brokers[id] for id in ids])

    def partitions(self) -> dict[str, tuple[int, list[int]]]:
        """The leader and the ISR of each topic."""
        client = clients.admin(self.at_brokers)
        found = {topic: clients.described(client, topic).get(0) for topic in TOPICS}
        return {topic: (it.leader, sorted(it.isrs)) if it else (-1, []) for topic, it in found.items()}

    def show_leaders(self, when: str, *led_topics: str) -> None:
        until(f"{led_topics} have leaders", lambda: all(self.partitions()[it][0] > 0 for it in led_topics))
        time.sleep(ELECTION_SECONDS)
        say(f"{when}: " + ", ".join(f"{topic} {id if id > 0 else 'none'}" for topic, (id, _) in self.partitions().items()))

    def run_block(self, block: str) -> None:
        """Runs commands of the manual. Its hosts b2 and b3 are brokers 2 and 3."""
        for line in block.splitlines():
            command = line.strip().removeprefix("$ ").replace("b2:9092", self.broker_addresses[2])
            if command == "ssh b3 sudo systemctl stop kafka":
                self.brokers[3].terminate()
            elif command == "ssh b3 sudo systemctl start kafka":
                self.start_brokers(3)
            else:
                tool, *words = command.split()
                java = [*JAVA, f"org.apache.kafka.tools.{TOOLS[tool]}", *words]
                done = subprocess.run(java, capture_output=True, text=True, check=False)
                note(done.stdout + done.stderr)
                # That election is refused if the start of the broker has given the partition a leader, or while it is marked.
                assert done.returncode == 0 or "preferred" in words, command

    def is_elected(self, topic: str, block: str) -> bool:
        self.run_block(block)
        return self.partitions()[topic][0] > 0

    def follow_steps(self) -> None:
        page = Path(COMPAT, "../docs/migrate.md").read_text()
        lists, unclean_election, preferred_election = re.findall(r"<!-- run by: hand-back-outage -->\n\n((?: +\$ .*\n)+)", page)
        self.brokers[1].terminate()
        self.start_brokers(2, 3)
        self.show_leaders("leaders after step 2", "waiting")
        self.run_block(lists + unclean_election)
        self.show_leaders("leaders after step 3", "waiting", "orders")
        self.start_brokers(1)
        until("payments has a leader", lambda: self.is_elected("payments", preferred_election))
        until("all are in sync", lambda: all(isr == sorted(TOPICS[it][0]) for it, (_, isr) in self.partitions().items()))
        say("after step 4, all replicas are in sync")
        self.produce(*TOPICS)
        for id in (2, 3):
            self.brokers[id].terminate()
        self.show_leaders("leaders while only broker 1 runs", *TOPICS)
        for topic, count in self.written.items():
            values = clients.read_all(self.broker_addresses[1], topic, **{"enable.auto.commit": False})[0]
            assert values == [str(it) for it in range(count)], f"{topic} has {len(values)} of {count} records"
            say(f"{topic} has all {count} records")

    def yakt(self, *words: str) -> str:
        said = super().yakt(*words)
        show_partitions(said)
        return said


def show_partitions(warning: str) -> None:
    for line in warning.splitlines():
        if line.startswith(("They do not", "  broker ")):
            say(line)


def main() -> None:
    for command in ("hand-back", "export"):
        say(f"yakt {command}")
        with OutageCluster(command, 1, 3) as cluster:
            cluster.begin_outage()
            if command == "export":
                cluster.export_with_code()
            else:
                cluster.hand_back_with_code()
            cluster.follow_steps()


if __name__ == "__main__":
    main()
