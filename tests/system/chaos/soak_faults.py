"""The faults of a soak run with brokers: those of the chaos suite after which no acknowledged record may be missing.

No disk loses anything, and the faults of one turn leave one broker alone.
"""

import signal
from collections import Counter
from typing import Any

from nemesis import Nemesis, pairs
from soak_cluster import WAIT_SECONDS, Broker, SoakCluster

from harness.process import Process
from harness.progress import note

# The faults last three times as long as those of the chaos suite, so that most of them outlast the session of a broker.
DURATION_FACTOR = 3
JAVA_STATUS_AFTER_SIGTERM = 128 + signal.SIGTERM


class SoakFaults(Nemesis):
    """One controller is paused where it would be killed or stopped, because a restart would hide its leaks."""

    def __init__(self, seed: int, cluster: SoakCluster) -> None:
        super().__init__(seed, cluster, lambda what: note(what.split()[0]))
        self.long_lived = self.any()
        self.counts: Counter[str] = Counter()
        self.stopping: list[Process] = []
        # How often a running broker was kept from receiving metadata.
        self.broker_isolations = 0
        self.faults = [
            (4, self.kill_leader),
            (2, self.kill_any),
            (1, self.kill_most),
            (2, self.stop_leader),
            (2, self.pause_leader),
            (1, self.pause_any),
            (2, self.leader_in_minority),
            (1, self.leader_hears_nobody),
            (1, self.nobody_hears_leader),
            (1, self.split_all),
            (3, self.kill_broker),
            (2, self.stop_broker),
            (3, self.pause_broker),
            (2, self.broker_without_controllers),
            (1, self.broker_hears_no_controller),
            (2, self.broker_alone),
        ]

    def begin(self) -> float:
        """Begins one to three faults, and returns how many seconds they are to last."""
        self.brokers = self.rng.sample(self.cluster.stock_brokers, 2)
        return float(self.once()) * DURATION_FACTOR

    def heal(self) -> None:
        self.cluster.net.set([])
        for server in self.cluster.servers:
            if server.is_started() and server.paused:
                server.resume()
        # A broker needs a quorum for its controlled shutdown, so the controllers come first.
        for server in self.cluster.servers:
            if server in self.stopping:
                self.await_stop(server)
            if not server.is_started():
                server.start(wait=False)

    def restart(self, server: Process) -> None:
        """As `systemctl restart` does."""
        self.begin_stop(server)
        self.await_stop(server)
        server.start(wait=False)

    def begin_stop(self, server: Process) -> None:
        server.check_alive()
        server.popen().terminate()
        self.stopping.append(server)

    def await_stop(self, server: Process) -> None:
        status = server.popen().wait(WAIT_SECONDS)
        server.ensure_stopped()
        self.stopping.remove(server)
        if status != (JAVA_STATUS_AFTER_SIGTERM if isinstance(server, Broker) else 0):
            raise SystemExit(f"{server.name} exited with status {status} after SIGTERM, see {server.log}")

    def is_unaffected(self, node: Process) -> bool:
        return node.is_started() and not node.paused and node not in self.stopping

    def count(self, kind: str, node: Process) -> None:
        note(f"  {kind}: {node.name}")
        self.counts[f"{'broker' if isinstance(node, Broker) else 'controller'} {kind}s"] += 1

    def kill(self, node: Process) -> None:
        if node is self.long_lived:
            self.pause(node)
        elif self.is_unaffected(node):
            node.kill()
            self.count("kill", node)

    def stop(self, node: Process) -> None:
        if node is self.long_lived:
            self.pause(node)
        elif self.is_unaffected(node):
            self.begin_stop(node)
            self.count("stop", node)

    def pause(self, node: Process) -> None:
        if self.is_unaffected(node):
            node.pause()
            self.count("pause", node)

    def net(self, rules: list[dict[str, Any]]) -> None:
        super().net(rules)
        note("  cut: " + " ".join(f"{it['from']}>{it['to']}" for it in rules))
        self.counts["network cuts"] += 1

    def pause_broker(self) -> None:
        super().pause_broker()
        self.broker_isolations += 1

    def broker_without_controllers(self) -> None:
        super().broker_without_controllers()
        self.broker_isolations += 1

    def broker_hears_no_controller(self) -> None:
        super().broker_hears_no_controller()
        self.broker_isolations += 1

    def stop_broker(self) -> None:
        self.stop(self.broker())

    def broker_alone(self) -> None:
        broker = self.broker()
        others = [it for it in self.cluster.stock_brokers if it is not broker]
        self.net(pairs([broker], others) + pairs(others, [broker]))
