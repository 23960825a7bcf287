"""A running cluster changes its controllers, there and back, and at each step something goes wrong, as a seed says."""

import os
import random
import re
import resource
import shutil
import signal
import subprocess
import sys

from harness import clients
from harness.migration_cluster import MigrationCluster
from harness.node import YAKT
from harness.process import start_together
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.stock import Server, parse_dump

# A command that is killed has done something by then, and is not always at its end.
KILLED_WITHIN_SECONDS = 1.5
# No file of a directory that is of any use is so short.
ROOM_BYTES = 1_000
# A transaction stays open while controllers change, however slow the machine.
TRANSACTION_MS = 900_000


class Work:
    """What goes on over each step beside the producer of the verifier: an open transaction, and a group's position."""

    def __init__(self, servers: str) -> None:
        self.servers, self.rounds = servers, 0
        clients.create_topic(servers, "payments", 1)
        clients.create_topic(servers, "letters", 1)
        more = {"transaction.timeout.ms": TRANSACTION_MS}
        self.producer = clients.transactional(servers, "payer", **more)
        clients.transaction(self.producer, "payments", ["first"], commit=True)

    def begin(self) -> None:
        self.rounds += 1
        self.producer.begin_transaction()
        self.producer.produce("payments", f"begun-{self.rounds}", partition=0)
        self.producer.flush(TIMEOUT_SECONDS)
        self.letters = [f"{self.rounds}-{number}" for number in range(100)]
        assert clients.produce(self.servers, "letters", self.letters) == len(self.letters)

    def end(self) -> None:
        self.producer.produce("payments", f"ended-{self.rounds}", partition=0)
        self.producer.commit_transaction(TIMEOUT_SECONDS)
        paid = clients.read_all(self.servers, "payments", **{"isolation.level": "read_committed"})[0]
        expected = ["first", *(f"{what}-{it + 1}" for it in range(self.rounds) for what in ("begun", "ended"))]
        assert paid == expected, f"{paid} are paid, and not {expected}"
        read = clients.read_by_group(self.servers, "letters", "readers", len(self.letters))
        assert read == self.letters, f"the group goes on with {read[:3]}, and not with {self.letters[:3]}"


class FaultyMigrationCluster(MigrationCluster):
    """What goes wrong is a method; each step names those that can happen in it."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        controllers = self.chance.choice([1, 3])
        super().__init__(f"seed-{seed}", controllers, brokers=3)
        self.is_static = controllers == 1
        self.unharmed = dict.fromkeys(self.broker_addresses)

    def happens(self, *what) -> None:
        """One of these."""
        it = self.chance.choice(what)
        say("  " + it.__doc__)
        it()

    def command(self, *words: str, **more) -> subprocess.Popen:
        return subprocess.Popen([YAKT, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **more)

    def yakt(self, *words: str) -> str:
        """What writes a directory is disturbed first."""
        if words[0] in ("take-over", "export") and "--check" not in words:
            self.words = words
            out = words[words.index("-o") + 1] if "-o" in words else self.directory_of(words[words.index("-c") + 1])
            self.out = out
            troubles = [self.killed, self.full_disk]
            if words[0] == "take-over":
                troubles += [self.damaged_copy, self.old_ones_again, self.broker_dies]
            self.happens(*troubles)
        return super().yakt(*words)

    def to_yakt(self) -> None:
        self.old_log = os.path.join(self.folder, "old", "00000000000000000000.log")
        os.makedirs(os.path.dirname(self.old_log))
        with open(self.old_log, "wb") as file:
            file.write(self.read_log())
        super().to_yakt()

    def directory_of(self, path: str) -> str:
        return re.search(r"(?m)^log.dirs=(.*)$", open(path).read())[1]

    def killed(self) -> None:
        """The command is killed while it writes, and repeated."""
        process = self.command(*self.words)
        try:
            process.wait(self.chance.uniform(0, KILLED_WITHIN_SECONDS))
        except subprocess.TimeoutExpired:
            process.kill()
        self.begins_anew(process)

    def full_disk(self) -> None:
        """The disk is full, and the command says so."""

        def little_room() -> None:
            signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
            resource.setrlimit(resource.RLIMIT_FSIZE, (ROOM_BYTES, ROOM_BYTES))

        process = self.command(*self.words, preexec_fn=little_room)
        assert process.wait(TIMEOUT_SECONDS) == 1, f"it ended with status {process.returncode}"
        self.begins_anew(process)

    def begins_anew(self, process: subprocess.Popen) -> None:
        """What is half there is refused; without it all can be done again."""
        note(process.communicate()[0])
        if os.path.exists(self.out) and os.listdir(self.out):
            again = self.command(*self.words)
            said = again.communicate()[0]
            note(said)
            assert again.returncode == 1 and self.out in said and "panicked" not in said, said
            shutil.rmtree(self.out)

    def damaged_copy(self) -> None:
        """The copy is damaged in the middle, which is refused."""
        at = self.words.index("--from") + 1
        damaged = os.path.join(self.folder, "damaged")
        shutil.copytree(self.words[at], damaged)
        log = os.path.join(damaged, "__cluster_metadata-0", "00000000000000000000.log")
        with open(log, "r+b") as file:
            file.seek(self.chance.randrange(200, os.path.getsize(log) // 2))
            byte = file.read(1)
            file.seek(-1, os.SEEK_CUR)
            file.write(bytes([byte[0] ^ 0xFF]))
        words = [*self.words[:at], damaged, *self.words[at + 1 :]]
        process = self.command(*words)
        said = process.communicate()[0]
        note(said)
        assert process.returncode == 1 and damaged in said, said
        assert not os.path.exists(os.path.join(self.out, "raft")), "it has begun to write"

    def old_ones_again(self) -> None:
        """It is done, and then the old controllers run again and write, so it is done again."""
        super().yakt(*self.words)
        for server in self.controllers.values():
            server.start(wait=False)
        self.wait_for_leader()
        clients.create_topic(self.at_brokers, "in-between", 3)
        for server in self.controllers.values():
            server.terminate()
        shutil.rmtree(self.out)

    def take_over_running(self, path: str) -> None:
        """By following them, or from the directories of a majority that was stopped."""
        if self.chance.choice([True, False]):
            self.happens(self.follower_killed, self.broker_dies)
            return super().take_over_running(path)
        for server in self.controllers.values():
            self.chance.choice([server.terminate, server.kill])()
        majority = self.chance.sample(list(self.controllers), 2)
        copies = [word for id in majority for word in ("--from", os.path.join(self.folder, f"apache-{id}"))]
        self.yakt("take-over", "-c", path, *copies)

    def follower_killed(self) -> None:
        """The command is killed when half of the old controllers are stopped, and begins anew when they run again."""
        path = os.path.join(self.folder, f"yakt-{next(iter(self.controllers))}.properties")
        words = [YAKT, "take-over", "-c", path, "--follow", self.at_controllers]
        follower = Server(f"{self.name}-killed", words, "Stop all controllers except the leader", os.environ)
        follower.start()
        leader = self.wait_for_leader()
        stopped = [server for id, server in self.controllers.items() if id != leader]
        for server in stopped:
            server.kill()
        follower.kill()
        # The leader still responds while the others start, and take-over refuses voters that it cannot reach.
        start_together(stopped)
        until("the old ones have a leader", lambda: self.leader() and self.try_epoch_and_high_watermark())
        shutil.rmtree(self.directory_of(path), ignore_errors=True)

    def leads(self) -> None:
        """Called when a new quorum has its first leader."""
        self.happens(self.leader_dies, self.broker_dies)

    def leader_dies(self) -> None:
        """The new leader is killed at once, and started again."""
        server = self.controllers[self.wait_for_leader()]
        server.kill()
        server.start()
        self.wait_for_leader()

    def broker_dies(self) -> None:
        """A broker is killed, and started again."""
        id = self.chance.choice(list(self.brokers))
        self.unharmed.pop(id, None)
        self.brokers[id].kill()
        # It can register only when a controller runs, which may be after this step.
        self.brokers[id].start(wait=False)

    def to_apache(self) -> None:
        """Back by files: all YAKt nodes are stopped, and one directory is exported for each of Apache's controllers."""
        for server in self.controllers.values():
            server.terminate()
        out = os.path.join(self.folder, "back")
        named = ",".join(f"{id}@{at}" for id, at in self.controller_addresses.items())
        first, *others = self.controller_addresses
        copies = [word for id in others for word in ("--from", os.path.join(self.folder, f"yakt-{id}"))]
        path = os.path.join(self.folder, f"yakt-{first}.properties")
        self.check_log(path)
        self.yakt("export", "-c", path, "--controllers", named, *copies, "-o", out)
        servers = {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": self.at_controllers}
        for id in self.controller_addresses:
            own = {"log.dirs": os.path.join(out, str(id))}
            path = self.write(f"back-{id}", self.of_controller(id, "back") | servers | own)
            self.controllers[id] = self.apache_controller(f"back-{id}", path)
            self.controllers[id].start(wait=False)
        self.wait_for_leader()

    def check_log(self, path: str) -> None:
        """What the old controllers wrote is in the log of a stopped YAKt node, record for record, as Kafka's tool reads it."""
        out = os.path.join(self.folder, "log")
        super().yakt("export", "--log", "-c", path, "-o", out)
        files = sorted(os.path.join(out, it) for it in os.listdir(out) if it.endswith(".log"))
        records = []
        for file in (self.old_log, ",".join(files)):
            records.append(parse_dump(self.tools(f"kafka-dump-log --cluster-metadata-decoder --files {file}")))
        old, now = records
        assert old and now[: len(old)] == old, f"{len(old)} records of the old log are others now"
        say(f"  the old controllers' records are in the log: {len(old) > 100}")

    def state(self) -> str:
        """All that administrators can ask for; who leads and who is in sync depends on which brokers died."""
        until("all replicas are in sync", lambda: not self.tools(
            f"kafka-topics --bootstrap-server {self.at_brokers} --describe --under-replicated-partitions"
        ).count("Partition:"))
        return re.sub(r"Leader: \d+|Isr: \S+|\tElr:.*", "", self.described())


def switch(seed: int) -> None:
    with FaultyMigrationCluster(seed) as cluster:
        say(f"seed {seed}: {len(cluster.controller_addresses)} controllers")
        cluster.begin()
        at = cluster.at_brokers
        clients.create_topic(at, "orders", 6)
        verifier, work = clients.RecordVerifier(at, "orders"), Work(at)
        pids = {id: it.process.pid for id, it in cluster.brokers.items()}
        for where, go in [("YAKt", cluster.to_yakt), ("Apache's controllers", cluster.to_apache)]:
            say(f"to {where}")
            verifier.wait_for_progress()
            work.begin()
            before = cluster.state()
            go()
            cluster.leads()
            for broker in cluster.brokers.values():
                broker.wait_up()
            cluster.settle()
            verifier.wait_for_progress()
            work.end()
            after = cluster.state()
            # One of the faults creates the topic in-between during the first migration. The second one must keep it.
            kept = [line for line in after.splitlines() if "in-between" in before or "in-between" not in line]
            assert before.splitlines() == kept, f"{before}\nis now\n{after}"
            cluster.check_kept({id: pids[id] for id in cluster.unharmed})
            clients.create_topic(at, f"made-by-{where[:4]}", 3)
        problems = verifier.close()
        assert not problems, problems
        cluster.check_brokers()
        say("all that was acknowledged is there, and no broker has noticed but those that were killed")


switch(int(sys.argv[1]))
