"""Two of three controllers are lost for good, and the third one missed the end; brokers have all of it."""

import os
import re
import shutil

from harness import clients
from harness.node import run_yakt
from harness.progress import note, say, until
from harness.stock import StockCluster

SURVIVOR, LOST = 3003, (3001, 3002)


class RecoveryCluster(StockCluster):
    def begin(self) -> None:
        self.declare_controllers()
        for server in self.controllers.values():
            server.start(wait=False)
        self.wait_for_leader()
        for id in self.broker_addresses:
            self.add_broker(id, wait=False)
        self.await_brokers()

    def fill(self, topic: str) -> None:
        clients.create_topic(self.at_brokers, topic, 2, len(self.broker_addresses))
        clients.produce(self.at_brokers, topic, range(100))

    def recover(self, *words: str) -> str:
        done = run_yakt("recover", "-c", os.path.join(self.folder, f"{SURVIVOR}.properties"), *words, seconds=120)
        note(done.stdout + done.stderr)
        return done.stdout + done.stderr

    def say_records(self, *topics: str) -> None:
        self.settle()
        for topic in topics:
            read = clients.read_all(self.at_brokers, topic)
            say(f"  {topic} has {sum(map(len, read.values()))} records")
        for id, server in self.brokers.items():
            names = os.listdir(self.disk(id))
            dropped = sorted(re.sub(r"\.[0-9a-f]{32}", "", it) for it in names if it.endswith(("-stray", "-delete")))
            starts = len(re.findall("Kafka Server started", open(server.log, errors="replace").read()))
            say(f"  broker {id} has started {starts} times, and dropped {dropped}")


def main() -> None:
    with RecoveryCluster("recover", 3, 2) as cluster:
        cluster.begin()
        cluster.fill("kept")
        cluster.controllers[SURVIVOR].kill()
        cluster.wait_for_leader()
        cluster.fill("young")
        say("one controller misses the newest topic, and the two others lose their disks")
        for id in LOST:
            cluster.controllers[id].kill()
            shutil.rmtree(cluster.disk(id))
        assert re.search(r"^No copy of brokers? .* was given\.", cluster.recover(), re.MULTILINE)

        copies = ["--from", cluster.disk(1), "--from", cluster.disk(2)]
        plan = cluster.recover(*copies)
        newest = re.search(r"  (\w+) \d+ in .*; selected", plan)[1]
        say(f"the newest copy is a {newest}'s")
        assert "the code does not match the current plan" in cluster.recover(*copies, "--confirm", "0")
        done = cluster.recover(*copies, "--confirm", plan.split()[-1])
        say(done.split(".")[0])
        cluster.controllers[SURVIVOR].start()
        cluster.wait_for_leader()
        cluster.say_records("kept", "young")

        for id in LOST:
            cluster.controllers[id].start()
        until("the others are back", lambda: len(voters(cluster)) == 3)
        say("the others have joined again, on empty directories")
        cluster.fill("new")
        cluster.replace_broker(1)
        say("a broker restarts")
        cluster.say_records("kept", "young", "new")
        cluster.check_brokers()


def voters(cluster: RecoveryCluster) -> list:
    return cluster.http_json(SURVIVOR, "/v1/quorum", seconds=10)["voters"]


main()
