"""Runs a chaos test: a YAKt quorum, clients that record all responses, observers, and fault injection.

Called by scripts/suites/chaos and scripts/suites/upgrade, as root in namespaces of its own. See their --help.
"""

import argparse
import os
import shutil
import sys
import threading
import time
import traceback

import check_judges
import client
import cluster as clusters
import history
import nemesis
import tls_and_login
import upgrade
import watchers

CLIENTS, ROAMING_WATCHERS = 6, 2
# Beside stock brokers, which have to make and delete all those topics, fewer clients take their time.
CLIENTS_BESIDE_BROKERS, PAUSE_BESIDE_BROKERS_SECONDS = 2, 0.5
# Generous for a busy machine: packets pass through a program, which must be scheduled before an election times out. The
# actual duration is reported.
START_SECONDS = 120
RECOVERY_SECONDS = 60
# A node that was removed or lost its log rejoins within this time.
MEMBERS_SECONDS = 60
# Half of the seeds take snapshots all the time, the others none.
SNAPSHOTS = {"metadata.log.max.record.bytes.between.snapshots": 20_000}
BEGUN = time.monotonic()


def note(what):
    print(f"[{time.monotonic() - BEGUN:6.1f} s] {what}", flush=True)


class Run:
    def __init__(self, seed, nodes, directory, stock, secured=False):
        settings = SNAPSHOTS.copy() if seed % 2 else {}
        if secured:
            settings |= tls_and_login.settings(directory, range(1, nodes + 1))
        self.directory, self.seed, self.problems = directory, seed, []
        threading.excepthook = self.note_panic
        # The module that stock brokers take, or None.
        self.stock, self.brokers = stock, None
        places = stock.BROKERS if stock else 0
        self.cluster = clusters.ChaosCluster(seed, nodes, places, directory, settings | (stock.COMMON if stock else {}))
        self.history = history.History(directory)
        self.over = threading.Event()
        self.watchers, self.readers, self.clients = [], [], []
        self.slowest = 0.0

    def begin(self):
        first = self.cluster.nodes[0]
        epochs = self.wait(START_SECONDS, "brokers are registered", lambda: client.register_brokers(first))
        if self.stock:
            self.brokers = self.stock.Brokers(self.cluster)
            note("stock brokers are up")
        self.nemesis = nemesis.Nemesis(self.seed, self.cluster, note, self.brokers.all if self.brokers else [])
        nodes = self.cluster.nodes
        staying = [([node], f"the observer of {node.id}") for node in nodes]
        roaming = [(nodes, f"observer {number}") for number in range(ROAMING_WATCHERS)]
        for number, (where, name) in enumerate(staying + roaming):
            self.watchers.append(watchers.Watcher(name, where, self.history, self.over, self.seed * 100 + number))
        for node in nodes:
            self.readers.append(watchers.Reader(node, self.history, self.over, self.seed * 100 + node.id))
        many, pause = (CLIENTS_BESIDE_BROKERS, PAUSE_BESIDE_BROKERS_SECONDS) if self.brokers else (CLIENTS, 0.01)
        for number in range(many):
            self.clients.append(client.Client(self.seed, number, self.cluster, epochs, self.history, self.over, pause))
        for thread in self.watchers + self.readers + self.clients:
            thread.start()

    def wait(self, seconds, what, condition):
        """Asks until the answer is true, and gives it back; no answer is as good as a no."""
        deadline, found = time.monotonic() + seconds, None
        while time.monotonic() < deadline:
            try:
                found = condition()
            except OSError as error:
                found = error
            if found and not isinstance(found, OSError):
                return found
            time.sleep(0.05)
        raise SystemExit(f"within {seconds} s it did not come true that {what} ({found}); logs are in {self.directory}")

    def inject_faults(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.any_problem():
            time.sleep(self.nemesis.once())
            self.note_exits()
            self.cluster.heal()
            if self.brokers:
                self.brokers.heal()
            healed = time.monotonic()
            self.wait(RECOVERY_SECONDS, "requests are answered again", lambda: self.history.answered_at > healed)
            took = self.history.answered_at - healed
            self.slowest = max(self.slowest, took)
            note(f"healed; answered again after {took:.2f} s")
            time.sleep(self.nemesis.calm_seconds())

    def any_problem(self):
        return self.problems or self.history.judges.problems

    def note_panic(self, about):
        """A client or observer that cannot continue has received an unexpected response."""
        traceback.print_exception(about.exc_type, about.exc_value, about.exc_traceback)
        self.problems.append(f"{about.thread.name}: {about.exc_value!r}")

    def note_exits(self):
        """Reports processes that exited without being stopped by the test."""
        if self.brokers:
            self.problems += [f"broker {id} ended by itself" for id in self.brokers.ended_by_themselves()]
        for node in self.cluster.nodes:
            status = node.exit_status()
            if status is not None:
                self.problems.append(f"{node.id} ended by itself with status {status}, see {node.log}")
                node.process = None

    def end(self):
        """Everything is asked once more, and all nodes show the same."""
        self.over.set()
        for thread in self.clients + self.readers + self.watchers:
            thread.join()
        self.note_exits()
        last = client.Client(self.seed, CLIENTS, self.cluster, {}, self.history, self.over)
        for name in list(self.history.topics):
            self.wait(RECOVERY_SECONDS, f"{name} is read", lambda: last.ask(name, "read"))
        self.history.close()
        self.wait(MEMBERS_SECONDS, "all nodes vote", self.cluster.add_missing_voters)
        self.wait(RECOVERY_SECONDS, "all nodes show the same", self.agree)
        if self.brokers and not self.problems:
            self.problems += self.brokers.end(note)
        for node in self.cluster.nodes:
            node.kill()

    def agree(self):
        shown = [node.request_json("/v1/topics") for node in self.cluster.nodes]
        return all((topics, told["YAKt-Offset"]) == (shown[0][0], shown[0][1]["YAKt-Offset"]) for topics, told in shown)

    def judge(self):
        said, linearizable = check_judges.linearizable(self.history.requests_path)
        note(said)
        if not linearizable:
            self.problems.append("the history is not known to be linearizable")
        judges = self.history.judges
        self.problems += judges.problems
        blocks, log = judges.producer_ids.times(), judges.log
        fetches = [watcher.fetched for watcher in self.watchers]
        note(f"{self.history.answers} of {self.history.requests} requests had an answer; {blocks} times producer ids")
        note(f"after the slowest recovery requests were answered again in {self.slowest:.1f} s")
        note(f"{len(log.batches)} batches up to offset {log.end} were seen; fetches that were answered: {fetches}")
        if not (self.history.answers and blocks and log.batches):
            self.problems.append("nothing happened")
        if not self.problems:
            self.problems += check_judges.overlooked(self.history, note)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--minutes", type=float, required=True)
    parser.add_argument("--nodes", type=int, required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--brokers", action="store_true")
    parser.add_argument("--secured", action="store_true")
    parser.add_argument("--upgrade-to", metavar="PROGRAM", help="no faults: the nodes get this program, one by one")
    args = parser.parse_args()
    shutil.rmtree(args.directory, ignore_errors=True)
    os.makedirs(args.directory)
    if args.brokers:
        import brokers as stock  # needs the Kafka clients of scripts/setup
    else:
        stock = None
    run = Run(args.seed, args.nodes, args.directory, stock, args.secured)
    run.begin()
    if args.upgrade_to:
        upgrade.Upgrade(run, args.upgrade_to, note).go_through()
    else:
        run.inject_faults(args.minutes * 60)
    run.end()
    run.judge()
    for problem in run.problems[:20]:
        note(problem)
    replay = f"scripts/suites/chaos --seed {args.seed} --minutes {args.minutes:g} --nodes {args.nodes}"
    replay = "scripts/suites/upgrade" if args.upgrade_to else replay
    replay += " --brokers" if args.brokers else ""
    replay += " --secured" if args.secured else ""
    print(f"{'FAILED' if run.problems else 'nothing was lost'}: {replay} (all of it in {args.directory})")
    return 1 if run.problems else 0


if __name__ == "__main__":
    sys.exit(main())
