"""Apache's controllers cannot log in to each other with SCRAM before they have a leader, so they use PLAIN. The broker keeps SCRAM."""

import os
import subprocess
from pathlib import Path

from harness import ports
from harness.node import YAKT
from harness.progress import note, say, until
from harness.stock import JAVA, Server, StockCluster, format_node, format_with_kafka

SCRAM = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="{0}" password="{0}-secret";'
PLAIN = (
    "org.apache.kafka.common.security.plain.PlainLoginModule required "
    'username="controller" password="controller-secret" user_controller="controller-secret";'
)
NEW_CONTROLLERS = (4001, 4002, 4003)


class ScramCluster(StockCluster):
    """One controller of YAKt and one broker."""

    def common(self) -> dict:
        return super().common() | {
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": SCRAM.format("broker"),
        }

    def controller_file(self, id: int, address: str, more: dict) -> str:
        own = {
            "process.roles": "controller",
            "node.id": id,
            "listeners": f"CONTROLLER://{address}",
            "log.dirs": self.disk(id),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:controller;User:broker;User:ANONYMOUS",
            "listener.name.controller.sasl.enabled.mechanisms": "SCRAM-SHA-512,PLAIN",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": SCRAM.format("controller"),
            "listener.name.controller.plain.sasl.jaas.config": PLAIN,
        }
        return self.write(str(id), self.common() | own | more)

    def start_yakt(self) -> str:
        """Returns its properties file."""
        path = self.controller_file(3001, self.at_controllers, {"yakt.http.listeners": "http://127.0.0.1:0"})
        users = [f"--add-scram=SCRAM-SHA-512=[name={user},password={user}-secret]" for user in ("controller", "broker")]
        format_node(path, self.id, os.environ, "--standalone", *users)
        self.controllers[3001] = self.new_node(3001, path)
        self.controllers[3001].start()
        return path

    def start_apache(self) -> None:
        addresses = {id: f"127.0.0.1:{ports.take()}" for id in NEW_CONTROLLERS}
        keys = {
            "controller.quorum.bootstrap.servers": ",".join([self.at_controllers, *addresses.values()]),
            "sasl.mechanism.controller.protocol": "PLAIN",
        }
        for id, address in addresses.items():
            path = self.controller_file(id, address, keys)
            format_with_kafka(path, self.id, "--no-initial-controllers")
            command = [*JAVA, "-Xmx256m", "kafka.Kafka", path]
            self.controllers[id] = Server(f"{self.name}-{id}", command, "Kafka Server started", os.environ)
            self.controllers[id].start(wait=False)

    def restart_with(self, id: int, file: Path, text: str) -> None:
        self.controllers[id].kill()
        file.write_text(text)
        self.controllers[id].start(wait=False)

    def create(self, topic: str) -> None:
        command = f"kafka-topics --bootstrap-server {self.at_brokers} --topic {topic}"
        until(f"{topic} is created", lambda: "Leader: 1" in self.tools(f"{command} --create", f"{command} --describe"))


def hand_back(path: str, *more: str) -> subprocess.CompletedProcess[str]:
    command = [YAKT, "hand-back", path, "--to", ",".join(map(str, NEW_CONTROLLERS)), *more]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)


def main() -> None:
    with ScramCluster("hand-back-scram", 1, 1) as cluster:
        path = cluster.start_yakt()
        cluster.add_broker(1, wait=False)
        cluster.start_apache()
        cluster.brokers[1].wait_up()
        until("the new controllers follow", lambda: hand_back(path).returncode == 0)
        file = Path(cluster.folder, "4001.properties")
        text = file.read_text()
        for mistake, wrong_text, reason in (
            ("SCRAM", text + "\nsasl.mechanism.controller.protocol=SCRAM-SHA-512\n", "4001 logs in to other controllers with SCRAM"),
            ("no authorizer", text.replace("authorizer.class.name=", "#"), "4001 lacks authorizer.class.name"),
        ):
            cluster.restart_with(4001, file, wrong_text)
            until(f"hand-back finds {mistake}", lambda reason=reason: reason in hand_back(path).stderr)
            say(f"hand-back to a controller with {mistake} exits with {hand_back(path, '--yes').returncode}")
        cluster.restart_with(4001, file, text)
        until("the new controllers follow again", lambda: hand_back(path).returncode == 0)
        done = hand_back(path, "--yes")
        note(done.stdout + done.stderr)
        say(f"hand-back exits with {done.returncode}")
        cluster.create("migrated")
        say("the broker creates a topic with Apache's controllers")
        for id in NEW_CONTROLLERS:
            cluster.controllers[id].kill()
        for id in NEW_CONTROLLERS:
            cluster.controllers[id].start(wait=False)
        cluster.create("restarted")
        say("the broker creates a topic after all of them were killed and started again")
        cluster.check_brokers()


if __name__ == "__main__":
    main()
