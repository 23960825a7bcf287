"""A stock cluster that migrates from Apache's controllers to YAKt, and back."""

import os
import re
import shutil
import signal
import time
from pathlib import Path

from harness import clients, ports
from harness.node import YAKT, run_yakt
from harness.process import Process
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import FORBIDDEN, JAVA, Server, StockCluster, directory_id, environment_of, format_with_kafka

REGISTERED = "Successfully registered broker"


class MigrationCluster(StockCluster):
    """Its first controllers are Apache's: one static voter, or several, which may be static as well."""

    # Of Apache's controllers and brokers; None is that of everything else.
    version: str | None = None
    # Whether its controllers know each other by their files alone.
    is_static = True
    # The controller that gave the quorum away, and runs on to show brokers the way.
    former_controller: Process | None = None

    def __exit__(self, *error) -> None:
        if self.former_controller:
            self.former_controller.ensure_stopped()
        super().__exit__(*error)

    def begin(self) -> None:
        self.voters = self.static_voters()
        initial = ",".join(f"{id}@{at}:{directory_id(id)}" for id, at in self.controller_addresses.items())
        for id in self.controller_addresses:
            path = self.write(f"apache-{id}", self.of_controller(id, "apache"))
            whom = [] if self.is_static else ["--initial-controllers", initial]
            format_with_kafka(path, self.id, *whom, version=self.version)
            self.controllers[id] = self.apache_controller(f"apache-{id}", path)
            self.controllers[id].start(wait=False)
        for id in self.broker_addresses:
            self.add_broker(id, wait=False, version=self.version)
        self.await_brokers()

    def common(self) -> dict:
        return super().common() | (self.static() if self.is_static else {})

    def static(self) -> dict:
        return {"controller.quorum.bootstrap.servers": None, "controller.quorum.voters": self.voters}

    def of_controller(self, id: int, kind: str) -> dict:
        return self.common() | {
            "process.roles": "controller",
            "node.id": id,
            "listeners": f"CONTROLLER://{self.controller_addresses[id]}",
            "log.dirs": os.path.join(self.folder, f"{kind}-{id}"),
        }

    def yakt(self, *words: str) -> str:
        done = run_yakt(*words)
        said = done.stdout + done.stderr
        note(said)
        assert done.returncode == 0, said
        return said

    def to_yakt(self) -> None:
        """As an operator does it: look, take over, start."""
        paths = {}
        for id in self.controller_addresses:
            self.http[id] = f"127.0.0.1:{ports.take()}"
            # Without a list of voters, the others ask the first one to let them in.
            voters = self.static() if self.is_static else {"controller.quorum.auto.join.enable": "true"}
            more = voters | {"yakt.http.listeners": f"http://{self.http[id]}"}
            paths[id] = self.write(f"yakt-{id}", self.of_controller(id, "yakt") | more)
        first = next(iter(paths))
        if len(paths) == 1:
            self.take_over_stopped(paths[first], os.path.join(self.folder, f"apache-{first}"))
        else:
            self.take_over_running(paths[first])
        for id, path in paths.items():
            self.controllers[id] = self.new_node(f"yakt-{id}", path, "--cluster-id", self.id)
            self.controllers[id].start()
        self.wait_for_leader()

    def checked(self, words: list) -> str:
        return run_yakt(*words, "--check").stdout

    def back_up(self, path: str) -> str:
        """A backup of the controllers as they are now."""
        kept = os.path.join(self.folder, "kept")
        self.yakt("backup", "-c", path, "-o", kept)
        return kept

    def lose_controller(self) -> None:
        """A topic is made after the backup, another one is deleted; then the only controller loses its disk."""
        (id,) = self.controller_addresses
        path = os.path.join(self.folder, f"yakt-{id}.properties")
        clients.create_topic(self.at_brokers, "deleted", 3)
        kept = self.back_up(path)
        clients.create_topic(self.at_brokers, "young", 3)
        clients.produce(self.at_brokers, "young", range(100))
        topic = f"kafka-topics --bootstrap-server {self.at_brokers} --topic deleted"
        before = self.tools(f"{topic} --describe")
        self.tools(f"{topic} --delete")
        self.yakt("restore", "-c", path, "--from", kept, "--topic", "deleted", "--empty", "--yes")
        clients.produce(self.at_brokers, "deleted", range(100))
        topic_id = re.search(r"TopicId: (\S+)", before)[1]
        say(f"a deleted topic is back under its id: {topic_id in self.tools(f'{topic} --describe')}")

        self.controllers[id].kill()
        shutil.rmtree(os.path.join(self.folder, f"yakt-{id}"))
        copies = [word for it in (kept, *self.log_dirs()) for word in ("--from", it)]
        plan = self.yakt("recover", "-c", path, *copies)
        newest = re.search(r"  (\w+) .*; selected", plan)[1]
        say(f"the controller has lost its disk; newer than the backup is the copy of a {newest}")
        self.yakt("recover", "-c", path, *copies, "--confirm", plan.split()[-1])
        self.controllers[id].start()
        self.wait_for_leader()
        self.settle()
        read = [sum(map(len, clients.read_all(self.at_brokers, it).values())) for it in ("young", "deleted")]
        say(f"made since the backup, and brought back: {read} records")

    def log_dirs(self) -> list:
        return [self.disk(id) for id in self.broker_addresses]

    def take_over_stopped(self, path: str, directory: str) -> None:
        self.back_up(path)
        words = ["take-over", "-c", path, "--from", directory]
        say("while it runs: " + self.yakt(*words, "--check").splitlines()[-1])
        for server in self.controllers.values():
            server.terminate()
        self.yakt(*words)

    def take_over_running(self, path: str) -> None:
        words = ["take-over", "-c", path, "--follow", self.at_controllers]
        if self.is_static:
            lost = next(id for id in self.controllers if id != self.wait_for_leader())
            self.lost = self.controllers.pop(lost)
            self.lost.kill()
            named = f"controller {lost} at {self.controller_addresses[lost]} does not run"
            until("the lost controller is named", lambda: named in self.checked(words))
            say("one controller has failed for good, and is named")
        say("while they run: " + self.yakt(*words, "--check").splitlines()[-1])
        follower = Server(f"{self.name}-follower", [YAKT, *words], "Stop all controllers except the leader", os.environ)
        follower.start()
        leader = self.wait_for_leader()
        followers = [server for id, server in self.controllers.items() if id != leader]
        # On a busy host a graceful stop closes the port so late that the leader resigns first, and take-over refuses the copy.
        for server in followers:
            server.kill()
        follower.wait_line(f"Stop controller {leader} now")
        # The leader writes two records a second that cannot be committed. The brokers get them, and the copy does not.
        follower.process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        self.controllers[leader].kill()
        follower.process.send_signal(signal.SIGCONT)
        assert follower.process.wait(TIMEOUT_SECONDS) == 0
        say("all is there when the last one has stopped")

    def check_brokers(self) -> None:
        """After take-over --follow, a broker may truncate its metadata log to the end of the copy."""
        end_file = next(Path(self.folder).glob("yakt-*/copied-log-end"), None)
        if end_file is None:
            return super().check_brokers()
        truncation = f"Truncated to offset {end_file.read_text().split()[1]} "
        for server in self.brokers.values():
            for line in Path(server.log).read_text(errors="replace").splitlines():
                if FORBIDDEN.search(line) and truncation not in line:
                    raise SystemExit(f"{server.name} said: {line}")
        for server in [*self.brokers.values(), *self.controllers.values()]:
            if server.is_started():
                server.check_alive()

    def hand_back(self, ids: tuple[int, ...] = (4001, 4002, 4003), *options: str) -> None:
        """Back again while all runs: Apache's controllers follow and get the quorum. Brokers only know YAKt's address."""
        (old,) = self.controller_addresses
        at_old = self.controller_addresses[old]
        addresses = {id: f"127.0.0.1:{ports.take()}" for id in ids}
        successors = ",".join(map(str, addresses))
        self.former_controller = self.controllers.pop(old)
        self.controller_addresses = addresses
        self.at_controllers = ",".join(addresses.values())
        servers = {
            "controller.quorum.voters": None,
            "controller.quorum.bootstrap.servers": f"{at_old},{self.at_controllers}",
        }
        for id in addresses:
            # One of them asks to be let in as soon as it is there.
            wish = {"controller.quorum.auto.join.enable": str(id == 4001).lower()}
            path = self.write(f"heir-{id}", self.of_controller(id, "heir") | servers | wish)
            format_with_kafka(path, self.id, "--no-initial-controllers", version=self.version)
            self.controllers[id] = self.apache_controller(f"heir-{id}", path)
            self.controllers[id].start(wait=False)

        words = ["hand-back", at_old, "--to", successors, *options]
        if code := re.search(r"moves are running.* --confirm (\w+)", run_yakt(*words, seconds=90).stderr):
            words += ["--confirm", code[1]]
        until("the heirs follow", lambda: run_yakt(*words, seconds=90).returncode == 0)
        self.transfer_quorum(*words)

    def transfer_quorum(self, *words: str) -> None:
        begun = time.monotonic()
        done = run_yakt(*words, "--yes", seconds=90)
        note(f"{time.monotonic() - begun:.2f} s: {done.stdout}{done.stderr}")
        assert done.returncode == 0, done.stderr
        self.wait_for_leader()

    def to_apache(self, *options: str) -> None:
        """Back again, by files: the only controller is stopped, and one of Apache's starts on what it exports."""
        (id,) = self.controller_addresses
        self.controllers[id].terminate()
        out = os.path.join(self.folder, "back")
        named = f"{id}@{self.controller_addresses[id]}"
        file = self.controllers[id].arguments[0]
        self.yakt("export", "-c", file, "--controllers", named, "-o", out, *options)
        servers = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": self.at_controllers}
        path = self.write("back", self.of_controller(id, "back") | servers | {"log.dirs": os.path.join(out, str(id))})
        self.controllers[id] = self.apache_controller(f"back-{id}", path)
        self.controllers[id].start()
        self.wait_for_leader()

    def apache_controller(self, name: str, path: str) -> Server:
        command = [*JAVA, "-Xmx256m", "kafka.Kafka", path]
        return Server(f"{self.name}-{name}", command, r"Kafka Server started", environment_of(self.version))

    def described(self) -> str:
        """All that administrators can ask for, without what goes on changing."""
        at = f"--bootstrap-server {self.at_brokers}"
        said = self.tools(
            f"kafka-topics {at} --describe",
            f"kafka-configs {at} --describe --entity-type topics",
            f"kafka-configs {at} --describe --entity-type users",
            f"kafka-features {at} describe",
        )
        # Static voters stand in the log from now on.
        return re.sub(r"Epoch: \d+|Feature: kraft.version .*", "", said)

    def check_kept(self, pids: dict) -> None:
        """These brokers run on, registered once, and none has let anything go."""
        for id, server in self.brokers.items():
            registered = len(re.findall(REGISTERED, open(server.log, errors="replace").read()))
            is_as_before = server.process.pid == pids.get(id) and registered == 1
            assert id not in pids or is_as_before, f"{server.name} registered {registered} times"
            names = os.listdir(self.disk(id))
            names = [name for name in names if not name.startswith("deleted-")]
            dropped = [name for name in names if name.endswith(("-stray", "-delete", "-future"))]
            assert not dropped, f"{server.name} has dropped {dropped}"
