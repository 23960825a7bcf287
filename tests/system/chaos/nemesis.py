"""Injects the faults of a chaos run, on a schedule that depends only on the seed."""

import random

import cluster as clusters

CALM_SECONDS = (1.5, 4.0)
FAULT_SECONDS = (1.0, 6.0)
# So many at once, and how often.
AT_ONCE = {1: 5, 2: 3, 3: 2}
# From the error of a bad NTP server to that of a manually set clock.
CLOCK_OFF_SECONDS = (-86_400, -60, -5, -0.5, 0.5, 5, 60, 3_600)
# A rolling restart waits only so long for a node, because its quorum may be gone.
READY_SECONDS = 5
# From a busy disk to one that is about to fail.
SYNC_LONGER_SECONDS = (0.02, 0.1, 0.4, 2.0)


def pairs(some, others):
    return [{"from": a.host, "to": b.host, "cut": True} for a in some for b in others]


class Nemesis:
    """Does one fault at a time, or several; `heal` of the cluster undoes all of them but a change of the voters,
    which a later turn, or the end, takes back."""

    def __init__(self, seed, cluster, note, brokers=()):
        self.rng, self.cluster, self.note = random.Random(seed), cluster, note
        self.brokers = brokers
        self.rules = []
        # (weight, fault); with three nodes a bridge is a one-way cut by another name
        self.faults = [
            (3, self.kill_leader),
            (2, self.kill_any),
            (1, self.kill_most),
            (3, self.pause_leader),
            (1, self.pause_any),
            (3, self.leader_in_minority),
            (2, self.leader_hears_nobody),
            (2, self.nobody_hears_leader),
            (1, self.bridge),
            (1, self.split_all),
            (2, self.slow),
            (2, self.lossy),
            (2, self.stop_leader),
            (2, self.wipe_follower),
            (2, self.restart_all),
            (2, self.without_disks),
            (4, self.change_voters),
            (2, self.leaders_clock_jumps),
            (2, self.all_clocks_differ),
            (2, self.leaders_disk_is_slow),
            (1, self.all_disks_are_slow),
        ]
        if brokers:
            self.faults += [
                (6, self.kill_broker),
                (4, self.pause_broker),
                (4, self.broker_without_controllers),
                (4, self.broker_hears_no_controller),
                (4, self.broker_alone),
            ]

    def once(self):
        """Begins one or several faults, and says how many seconds they are to last."""
        weights, faults = zip(*self.faults)
        at_once = self.rng.choices(list(AT_ONCE), AT_ONCE.values())[0]
        chosen = self.rng.choices(faults, weights, k=at_once)
        seconds = self.rng.uniform(*FAULT_SECONDS)
        self.rules = []
        for fault in chosen:
            self.note(f"{fault.__name__} ({seconds:.1f} s)")
            fault()
        return seconds

    def calm_seconds(self):
        return self.rng.uniform(*CALM_SECONDS)

    def any(self):
        return self.rng.choice(self.cluster.nodes)

    def leader(self):
        """Falls back to the same node for a seed, so that the faults do not depend on the leader."""
        fallback = self.any()
        return self.cluster.leader() or fallback

    def others(self, node):
        return [other for other in self.cluster.nodes if other is not node]

    def net(self, rules):
        self.rules += rules
        self.cluster.net.set(self.rules)

    def kill(self, node):
        if node.is_started():
            node.kill()

    def kill_leader(self):
        self.kill(self.leader())

    def kill_any(self):
        self.kill(self.any())

    def kill_most(self):
        most = len(self.cluster.nodes) // 2 + 1
        for node in self.rng.sample(self.cluster.nodes, most):
            self.kill(node)

    def pause(self, node):
        if node.is_started() and not node.paused:
            node.pause()

    def pause_leader(self):
        self.pause(self.leader())

    def pause_any(self):
        self.pause(self.any())

    def leader_in_minority(self):
        leader = self.leader()
        others = self.others(leader)
        self.rng.shuffle(others)
        minority = [leader, *others[: (len(self.cluster.nodes) - 1) // 2 - self.rng.randint(0, 1)]]
        if len(minority) * 2 > len(self.cluster.nodes):
            minority = [leader]
        rest = [node for node in self.cluster.nodes if node not in minority]
        self.net(pairs(minority, rest) + pairs(rest, minority))

    def leader_hears_nobody(self):
        leader = self.leader()
        self.net(pairs(self.others(leader), [leader]))

    def nobody_hears_leader(self):
        leader = self.leader()
        self.net(pairs([leader], self.others(leader)))

    def bridge(self):
        """Splits the nodes into two halves that are connected only through one node."""
        nodes = self.rng.sample(self.cluster.nodes, len(self.cluster.nodes))
        half = len(nodes) // 2
        left, right = nodes[:half], nodes[half + 1 :]
        self.net(pairs(left, right) + pairs(right, left))

    def split_all(self):
        self.net([rule for node in self.cluster.nodes for rule in pairs([node], self.others(node))])

    def slow(self):
        delay_ms = self.rng.choice([5, 20, 60, 150])
        self.net([{"from": None, "to": None, "delay_ms": delay_ms, "jitter_ms": delay_ms}])

    def lossy(self):
        self.net([{"from": None, "to": None, "loss": self.rng.choice([0.01, 0.05, 0.15])}])

    def wipe_follower(self):
        """A node that lost acknowledged entries must not vote until it has them again. Wiping two nodes at a time would
        be an unrecoverable loss."""
        node = self.rng.choice(self.others(self.leader()))
        if not self.cluster.all_are_voters():
            self.note("not yet: a node has to be let back first")
        elif node.is_started() and not node.paused:
            node.kill()
            node.wipe()
            node.start()

    def without_disks(self):
        """A majority starts on empty directories, in any order, while the others, which have the only log, are off, or come
        back before, between or behind them. If the empty ones began a cluster, what it acknowledged would be gone when
        the disks are there again."""
        nodes = self.rng.sample(self.cluster.nodes, len(self.cluster.nodes))
        majority = nodes[: len(nodes) // 2 + 1]
        off = self.rng.random() < 0.5
        if not self.cluster.all_are_voters():
            self.note("not yet: a node has to be let back first")
            return
        for node in nodes:
            self.kill(node)
        for node in majority:
            node.unmount()
        for node in self.rng.sample(nodes, len(nodes)):
            if node in majority or not off:
                node.start()

    def stop(self, node):
        """Like SIGTERM; a paused process cannot react to it."""
        if node.is_started() and not node.paused:
            node.terminate()

    def stop_leader(self):
        self.stop(self.leader())

    def restart_all(self):
        """One after another, as for a new version, each when the one before is ready."""
        for node in self.rng.sample(self.cluster.nodes, len(self.cluster.nodes)):
            if node.is_started() and not node.paused:
                node.terminate()
                node.start()
                node.wait_ready(READY_SECONDS)

    def change_voters(self):
        """Takes one out, or lets back the one that is out, while all else goes on."""
        node = self.any()
        out = self.cluster.non_voters()
        if out:
            self.change_and_note("is let back in", out[0], clusters.ADD_RAFT_VOTER)
        elif self.cluster.all_are_voters():
            self.change_and_note("is taken out", node, clusters.REMOVE_RAFT_VOTER)
        else:
            self.note("not yet: nobody leads, or a node that lost its log has to be let back first")

    def change_and_note(self, what, node, key):
        self.note(f"{node.id} {what}: error code {self.cluster.change_voter(key, node)}")

    def leaders_clock_jumps(self):
        self.leader().clock_is_off(self.rng.choice(CLOCK_OFF_SECONDS))

    def all_clocks_differ(self):
        for node in self.cluster.nodes:
            node.clock_is_off(self.rng.choice(CLOCK_OFF_SECONDS))

    def leaders_disk_is_slow(self):
        self.leader().disk_is_slow(self.rng.choice(SYNC_LONGER_SECONDS))

    def all_disks_are_slow(self):
        seconds = self.rng.choice(SYNC_LONGER_SECONDS)
        for node in self.cluster.nodes:
            node.disk_is_slow(seconds)

    def broker(self):
        return self.rng.choice(self.brokers)

    def kill_broker(self):
        self.kill(self.broker())

    def pause_broker(self):
        self.pause(self.broker())

    def broker_without_controllers(self):
        """It continues to serve clients that can reach it, and is fenced."""
        some = [self.broker()]
        self.net(pairs(some, self.cluster.nodes) + pairs(self.cluster.nodes, some))

    def broker_hears_no_controller(self):
        self.net(pairs(self.cluster.nodes, [self.broker()]))

    def broker_alone(self):
        """Blocks replication between this broker and the others; the controllers still reach all brokers."""
        broker = self.broker()
        others = [other for other in self.brokers if other is not broker]
        self.net(pairs([broker], others) + pairs(others, [broker]))
