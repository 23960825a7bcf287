"""The steps that scenarios consist of, on a cluster of tests/system/harness/stock.py."""

import json
import os
import shutil
import subprocess
import time
from pathlib import Path

import hosts
from confluent_kafka import ElectionType, TopicPartition
from timeline import Event, read_events

from harness import clients, frames, network, observer
from harness.namespaces import Net
from harness.node import YAKT
from harness.progress import note, until
from harness.stock import ON_YAKT, StockCluster, format_node

RESET = "reject with tcp reset"
RESET_NEW = f"tcp flags & (syn | ack) == syn {RESET}"
DUPLICATE_BROKER_REGISTRATION = 101
# In bytes a second. With the first throttle, a decommission takes minutes.
SLOW_THROTTLE, FAST_THROTTLE = 10_000, 50_000_000


class Faults:
    """Runs the steps of one scenario, and records what they do to the processes of brokers."""

    def __init__(self, cluster: StockCluster, net: Net, capture: hosts.HeartbeatCapture, topics: list[str]) -> None:
        self.cluster, self.net, self.capture, self.topics = cluster, net, capture, topics
        self.events: list[Event] = []
        self.silent: set[int] = set()
        # The brokers whose hosts have had a firewall.
        self.firewalled: set[int] = set()
        self.blocked_leader: int | None = None
        self.reassignment_file = os.path.join(cluster.folder, "reassignment.json")

    def run(self, steps: str) -> None:
        for step in steps.split(", "):
            note(f"  {step}")
            action, *arguments = step.split()
            getattr(self, action)(*map(json.loads, arguments))

    def record(self, kind: str, broker: int) -> None:
        self.events.append(Event(time.time(), kind, broker))

    # Waiting

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def await_heartbeat(self, broker: int) -> None:
        """Returns shortly after the next heartbeat, when the broker has had time to read the response."""
        heartbeats = self.capture.heartbeats[broker]
        count = len(heartbeats)
        until(f"broker {broker} sends a heartbeat", lambda: len(heartbeats) > count, pause=0.005)
        time.sleep(0.05)

    def await_start(self, broker: int) -> None:
        self.cluster.brokers[broker].wait_up()

    def await_fencing(self, broker: int) -> None:
        other = next(id for id in self.cluster.running(self.cluster.brokers) if id != broker)
        addresses = self.cluster.broker_addresses
        until(f"broker {broker} is fenced", lambda: addresses[broker] not in observer.brokers(addresses[other]))

    def await_controller(self) -> None:
        self.cluster.epoch_and_high_watermark()

    # Processes, hosts and disks

    def crash(self, broker: int) -> None:
        self.record("exit", broker)
        self.cluster.brokers[broker].kill()

    def stop(self, broker: int) -> None:
        self.record("shutdown", broker)
        self.cluster.brokers[broker].terminate()

    def pause(self, broker: int) -> None:
        self.record("pause", broker)
        self.cluster.brokers[broker].pause()

    def resume(self, broker: int) -> None:
        self.record("resume", broker)
        self.cluster.brokers[broker].resume()

    def silence(self, broker: int) -> None:
        """The host fails: no packet leaves or reaches it until the broker is started again."""
        self.silent.add(broker)
        self.cut_off_silent_hosts()
        self.pause(broker)

    def cut_off_silent_hosts(self) -> None:
        ends = [hosts.broker_host(broker) for broker in self.silent]
        self.net.set([{"from": a, "to": b, "cut": True} for end in ends for a, b in [(end, None), (None, end)]])

    def new_disk(self, broker: int) -> None:
        shutil.rmtree(self.cluster.disk(broker))
        format_node(self.cluster.brokers[broker].command[-1], self.cluster.id, os.environ)

    def start(self, broker: int) -> None:
        if broker in self.silent:
            # A host that has restarted knows none of its connections.
            self.destroy_connections(broker)
            self.crash(broker)
            self.silent.remove(broker)
            self.cut_off_silent_hosts()
        self.cluster.brokers[broker].start(wait=False)

    def restart_if_approved(self, broker: int) -> None:
        """For a broker that must not stop now. Apache's controllers have no check, so there it is restarted."""
        if ON_YAKT:
            line = [YAKT, "demote", str(broker), self.cluster.at_controllers, "--if-can-stop"]
            done = subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)
            assert done.returncode == 2, f"the stop of broker {broker} is not refused: {done.stdout}{done.stderr}"
        else:
            self.stop(broker)
            self.start(broker)
            self.await_start(broker)

    def cut_power(self) -> None:
        """The controllers end first, so that they learn nothing of the brokers."""
        for server in self.cluster.controllers.values():
            server.kill()
        for broker in self.cluster.running(self.cluster.brokers):
            self.crash(broker)

    def last_fenced_broker(self) -> int:
        """Waits until all brokers have been fenced since the last exit."""
        since = max(it.time for it in self.events if it.kind == "exit")

        def fenced_brokers() -> list[int] | None:
            events = read_events(self.cluster.dump_log(), self.topics)
            fenced = [it.broker for it in events if it.kind == "fence" and it.time > since]
            return fenced if len(fenced) == len(self.cluster.brokers) else None

        return until("all brokers are fenced", fenced_brokers, pause=1)[-1]

    def replace_last_disk(self) -> None:
        self.new_disk(self.last_fenced_broker())

    def lose_last_tail(self) -> None:
        broker = self.last_fenced_broker()
        segments = [it for topic in self.topics for it in Path(self.cluster.disk(broker)).glob(f"{topic}-*/*.log")]
        assert segments, f"broker {broker} has no logs"
        for segment in segments:
            os.truncate(segment, segment.stat().st_size // 2)

    def crash_controller(self) -> None:
        self.cluster.controllers[self.cluster.wait_for_leader()].kill()

    def crash_follower(self) -> None:
        leader = self.cluster.wait_for_leader()
        next(server for id, server in self.cluster.controllers.items() if id != leader).kill()

    def start_controllers(self) -> None:
        for server in self.cluster.controllers.values():
            if server.process is None:
                server.start()

    # Elections

    def set_elr(self, level: int) -> None:
        output = self.cluster.tools(
            f"kafka-features --bootstrap-server {self.cluster.at_brokers} {'upgrade' if level else 'downgrade'} "
            f"--feature eligible.leader.replicas.version={level}"
        )
        assert f"graded to {level}" in output, output

    def await_leaders(self) -> None:
        self.cluster.settle()
        for topic in self.topics:
            until(f"{topic} has leaders", lambda it=topic: self.has_leaders(it), pause=0.2)

    def has_leaders(self, topic: str) -> bool:
        """YAKt needs no request. Apache's controller does not elect a last leader with a new disk when it is unfenced,
        since its replicas are still assigned to the old directory, but with the next preferred election, by default
        after 5 minutes. That election is requested here."""
        missing = [TopicPartition(topic, index) for index, it in self.describe(topic).items() if it.leader < 0]
        if missing and not ON_YAKT:
            self.elect(ElectionType.PREFERRED, missing)
        return not missing

    def elect_uncleanly(self) -> None:
        self.cluster.settle()
        self.elect(ElectionType.UNCLEAN, [TopicPartition(*it) for it in self.replicas()])

    def elect(self, kind: ElectionType, partitions: list[TopicPartition]) -> None:
        admin = clients.admin(self.cluster.at_brokers)
        admin.elect_leaders(kind, partitions).result()

    def add_replica(self, broker: int) -> None:
        """Adds it to all partitions, and returns when it is in sync."""
        self.write_reassignment({partition: [*old, broker] for partition, old in self.replicas().items()})
        self.reassign(FAST_THROTTLE)
        for topic in self.topics:
            until(
                f"broker {broker} is in sync in {topic}",
                lambda it=topic: all(broker in partition.isrs for partition in self.describe(it).values()),
            )

    # Firewalls and connections

    def reject_all(self, broker: int) -> None:
        self.firewalled.add(broker)
        hosts.set_firewall(broker, RESET)

    def reject_new(self, broker: int) -> None:
        self.firewalled.add(broker)
        hosts.set_firewall(broker, RESET_NEW)

    def block_leader(self) -> None:
        """No packet of a broker reaches the active controller. The other controllers are still reached."""
        self.blocked_leader = self.cluster.wait_for_leader()
        port = self.cluster.controller_addresses[self.blocked_leader].rpartition(":")[2]
        for broker in self.cluster.brokers:
            self.firewalled.add(broker)
            hosts.set_firewall(broker, f"tcp dport {port} drop", hook="output")

    def block_controllers(self) -> None:
        """No packet of a broker reaches any controller."""
        ports = ",".join(address.rpartition(":")[2] for address in self.cluster.controller_addresses.values())
        for broker in self.cluster.brokers:
            self.firewalled.add(broker)
            hosts.set_firewall(broker, f"tcp dport {{ {ports} }} drop", hook="output")

    def await_transfer(self) -> None:
        """Apache's controller transfers nothing, so there this waits about as long as YAKt takes."""
        if ON_YAKT:
            # YAKt waits until a broker asks a follower. A broker tries random controllers, and the blocked one for up to 30 s each time.
            until("another controller leads", lambda: self.cluster.leader() not in (None, self.blocked_leader), seconds=300)
        else:
            time.sleep(6)

    def unblock_leader(self) -> None:
        """Apache's controller leads on, and has fenced all brokers by now."""
        if ON_YAKT:
            self.await_transfer()
        self.open_firewalls()

    def open_firewalls(self) -> None:
        for broker in self.firewalled:
            hosts.set_firewall(broker)

    def destroy_connections(self, broker: int, *condition: str) -> None:
        command = [*hosts.command_prefix(hosts.broker_host(broker)), "ss", "--kill", "--tcp", *condition]
        subprocess.run(command, stdout=subprocess.DEVNULL, check=True)

    def reset_heartbeat_connection(self, broker: int) -> None:
        self.await_heartbeat(broker)
        port = self.capture.heartbeats[broker][-1].port
        self.destroy_connections(broker, f"sport = :{port}")
        self.await_close(broker, port, hosts.RST)

    def time_out_heartbeat(self, broker: int) -> None:
        """Adds a rule to that of `reject_new`, which drops the responses on the present heartbeat connection."""
        self.await_heartbeat(broker)
        port = self.capture.heartbeats[broker][-1].port
        hosts.set_firewall(broker, RESET_NEW, f"tcp dport {port} tcp flags & psh == psh drop")
        self.await_close(broker, port, hosts.FIN)

    def await_close(self, broker: int, port: int, flag: int) -> None:
        closed = until("the heartbeat connection is closed", lambda: self.capture.close_flags.get((broker, port)), 30)
        assert closed == flag, f"broker {broker} closed its heartbeat connection with TCP flags {closed}, not {flag}"

    def register_second_process(self, broker: int, seconds: float) -> None:
        """Sends the registration of another process with this id for so long, or until it is admitted."""
        address = self.cluster.controller_addresses[self.cluster.wait_for_leader()]
        second = frames.Broker(address, broker, f"{network.address(0)}:9092")
        deadline = time.monotonic() + seconds
        with second.connection.socket:
            while time.monotonic() < deadline:
                error = second.register()
                assert error in (0, DUPLICATE_BROKER_REGISTRATION), f"the registration failed with error {error}"
                if error == 0:
                    # The first process has a stale epoch now, and only a restart gives it a new one.
                    time.sleep(max(0, deadline - time.monotonic()))
                    self.crash(broker)
                    self.start(broker)
                    return
                time.sleep(0.2)

    # Decommission; with Apache's controllers, the same reassignment

    def decommission(self, broker: int, destination: int) -> None:
        """Returns when replicas are being copied."""
        if ON_YAKT:
            self.run_yakt(f"decommission {broker}", f"--to {destination} --throttle {SLOW_THROTTLE} --yes")
        else:
            self.write_reassignment(
                {key: [destination if it == broker else it for it in old] for key, old in self.replicas().items()}
            )
            self.reassign(SLOW_THROTTLE)
        until("a partition moves", lambda: self.has_replicas(destination))

    def finish_decommission(self, broker: int) -> None:
        """Raises the throttle, and removes the broker with its data as soon as it is reported as empty."""
        assert self.has_replicas(broker), "the decommission was over before the fault"
        if ON_YAKT:
            self.run_yakt("moves", f"--throttle {FAST_THROTTLE}")
            until("the broker is empty", lambda: f"Broker {broker} is empty" in self.run_yakt("moves"), pause=0.5)
        else:
            self.reassign(FAST_THROTTLE)
            until("the broker is empty", lambda: not self.has_replicas(broker), pause=0.5)
        self.stop(broker)
        shutil.rmtree(self.cluster.disk(broker))

    def run_yakt(self, command: str, options: str = "") -> str:
        line = [YAKT, *command.split(), self.cluster.at_controllers, *options.split()]
        done = subprocess.run(line, capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, f"yakt {command} failed: {done.stdout}{done.stderr}"
        return done.stdout

    def write_reassignment(self, targets: dict[tuple[str, int], list[int]]) -> None:
        partitions = [{"topic": topic, "partition": index, "replicas": it} for (topic, index), it in targets.items()]
        with open(self.reassignment_file, "w") as file:
            json.dump({"version": 1, "partitions": partitions}, file)

    def reassign(self, throttle: int) -> None:
        output = self.cluster.tools(
            f"kafka-reassign-partitions --bootstrap-server {self.cluster.at_brokers} --execute --additional "
            f"--reassignment-json-file {self.reassignment_file} --throttle {throttle}"
        )
        assert "Successfully started" in output, output

    def replicas(self) -> dict[tuple[str, int], list[int]]:
        return {
            (topic, index): partition.replicas
            for topic in self.topics
            for index, partition in self.describe(topic).items()
        }

    def describe(self, topic: str) -> dict:
        """Waits until a broker lists its partitions. Each request needs a new client: see `clients.admin`."""
        return until(f"{topic} is described", lambda: clients.described(clients.admin(self.cluster.at_brokers), topic))

    def has_replicas(self, broker: int) -> bool:
        return any(broker in it for it in self.replicas().values())
