"""Controllers come back while their disks are not mounted, or with an older copy; brokers keep what they have."""

import os
import re
import shutil
import urllib.error

from harness import clients
from harness.node import run_yakt
from harness.progress import note, say, until
from harness.stock import StockCluster

IS_AHEAD = "is ahead of the controllers"


class LostDisksCluster(StockCluster):
    def begin(self) -> None:
        self.declare_controllers()
        self.start_controller_processes()
        self.add_broker(1)
        self.fill("kept")

    def lose_disks(self) -> None:
        """The controllers die, and come back on empty mount points."""
        for id, server in self.controllers.items():
            server.ensure_stopped()
            os.rename(self.disk(id), self.disk(id) + ".real")
        self.start_controller_processes()

    def mount_disks(self) -> None:
        for id, server in self.controllers.items():
            server.ensure_stopped()
            shutil.rmtree(self.disk(id))
            os.rename(self.disk(id) + ".real", self.disk(id))
        self.start_controller_processes()

    def fill(self, topic: str) -> None:
        clients.create_topic(self.at_brokers, topic, 2, 1)
        clients.produce(self.at_brokers, topic, range(100))

    def say_broker_is_held_back(self) -> None:
        """Waits until the broker is kept out, and says where that can be read."""
        leader = until("the leader says so", lambda: next((it for it in self.controllers.values() if it.find_in_log(IS_AHEAD)), None))
        note(f"{leader.name} says so")
        unready = [until("it is not ready", lambda id=id: self.unready(id)) for id in self.controllers]
        say(f"  /readyz of each controller says so: {all(IS_AHEAD in it for it in unready)}")
        self.say_dropped()

    def say_registration_is_refused(self) -> None:
        refused = f"BrokerRegistration of broker 1 .*{IS_AHEAD}"
        until("it is not registered", lambda: any(it.find_in_log(refused) for it in self.controllers.values()))
        say("  its registration is refused")

    def unready(self, id: int) -> str:
        try:
            self.http_text(id, "/readyz")
        except urllib.error.HTTPError as refusal:
            text = refusal.read().decode()
            return text if IS_AHEAD in text else ""
        return ""

    def say_dropped(self) -> None:
        names = os.listdir(self.disk(1))
        dropped = sorted(re.sub(r"\.[0-9a-f]{32}", "", it) for it in names if it.endswith(("-stray", "-delete")))
        say(f"  what the broker has dropped: {dropped}")

    def say_records(self, *topics: str) -> None:
        self.await_brokers()
        for topic in topics:
            read = clients.read_all(self.at_brokers, topic)
            say(f"  {topic} has {sum(map(len, read.values()))} records")
        self.say_dropped()

    def yakt(self, *words: str) -> str:
        done = run_yakt(*words)
        said = done.stdout + done.stderr
        note(said)
        return said


def killed(cluster: LostDisksCluster) -> None:
    cluster.brokers[1].kill()
    cluster.lose_disks()
    cluster.brokers[1].start(wait=False)
    cluster.say_broker_is_held_back()
    cluster.say_registration_is_refused()
    cluster.brokers[1].kill()
    cluster.mount_disks()
    say("the disks are back")
    cluster.brokers[1].start(wait=False)
    cluster.say_records("kept")


def main() -> None:
    with LostDisksCluster("forget-all", 3, 1) as cluster:
        cluster.begin()
        say("three controllers and the broker are killed, and the controllers' disks are not mounted")
        killed(cluster)

    with LostDisksCluster("forget-one", 1, 1) as cluster:
        cluster.begin()
        say("one controller restarts without its disk while the broker runs")
        cluster.lose_disks()
        cluster.say_broker_is_held_back()
        cluster.mount_disks()
        say("the disk is back")
        cluster.say_records("kept")

        controller, broker = cluster.controllers[3001], cluster.brokers[1]
        controller.terminate()
        copy = cluster.disk(3001) + ".copy"
        shutil.copytree(cluster.disk(3001), copy)
        controller.start()
        cluster.fill("young")
        say("a topic was made since the copy; all are stopped, and the controller's disk is not mounted")
        broker.terminate()
        controller.terminate()
        cluster.lose_disks()
        broker.start(wait=False)
        cluster.say_broker_is_held_back()
        cluster.say_registration_is_refused()
        broker.kill()

        say("the copy is taken instead")
        controller.terminate()
        shutil.rmtree(cluster.disk(3001))
        shutil.copytree(copy, cluster.disk(3001))
        cluster.yakt("accept-loss", "-c", os.path.join(cluster.folder, "3001.properties"))
        controller.start()
        broker.start(wait=False)
        cluster.say_broker_is_held_back()
        let_go = ["let-go", "-c", os.path.join(cluster.folder, "1.properties")]
        say(f"  whoever asks while it runs is told to stop it: {'stop it first' in cluster.yakt(*let_go)}")
        broker.kill()
        shown = cluster.yakt(*let_go)
        say("  it would lose: " + ", ".join(re.findall(r"(?m)^  (\S+)  id \S+  partitions \d+", shown)))
        say(f"  another plan is refused: {'the code does not match' in cluster.yakt(*let_go, '--confirm', '0')}")
        cluster.yakt(*let_go, "--confirm", re.search(r"--confirm (\S+)", shown)[1])
        say("somebody agrees")
        broker.start(wait=False)
        cluster.say_records("kept")

        broker.terminate()
        strays = ["strays", "-c", os.path.join(cluster.folder, "1.properties")]
        shown = cluster.yakt(*strays)
        say("  it can bring back: " + ", ".join(re.findall(r"(?m)^  (\S+)  id .*: can be restored: .*$", shown)))
        cluster.yakt(*strays, "--confirm", shown.split()[-1])
        say("what it dropped is brought back")
        broker.start(wait=False)
        cluster.say_records("kept", "young")


main()
