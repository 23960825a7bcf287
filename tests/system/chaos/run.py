"""Runs a chaos test: a YAKt quorum, clients that record all responses, observers, and fault injection.

Called by scripts/suites/chaos and scripts/suites/upgrade, as root in namespaces of its own. See their --help.
"""

import argparse
import os
import random
import shutil
import sys
import threading
import time
import traceback

import check_judges
import client
import cluster as clusters
import gray_faults
import history
import judge
import mirror
import nemesis
import tls_and_login
import upgrade
import watchers

from harness.write_probe import WriteProbe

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
# With --gray, this part of the turns has gray faults.
GRAY_SHARE = 2 / 3
# Gray faults last until writes have succeeded for this long.
GRAY_SECONDS = 1.5
# After this time without a write, a healthy status has been judged.
OUTAGE_SECONDS = judge.HEALTHY_WITHOUT_WRITES_SECONDS + judge.PROBE_LAG_SECONDS + 1.5
BEGUN = time.monotonic()


def note(what):
    print(f"[{time.monotonic() - BEGUN:6.1f} s] {what}", flush=True)


class Run:
    def __init__(self, seed, nodes, directory, stock, secured=False, gray=False):
        settings = SNAPSHOTS.copy() if seed % 2 else {}
        if secured:
            settings |= tls_and_login.settings(directory, range(1, nodes + 1))
        self.directory, self.seed, self.problems = directory, seed, []
        threading.excepthook = self.note_panic
        # The module that stock brokers take, or None.
        self.stock, self.brokers = stock, None
        places = stock.BROKERS if stock else 0
        settings |= stock.COMMON if stock else {}
        self.cluster = clusters.ChaosCluster(seed, nodes, places, directory, settings, uses_names=gray)
        self.history = history.History(directory)
        self.over = threading.Event()
        self.watchers, self.readers, self.clients = [], [], []
        self.mirrors: list[mirror.Mirror] = []
        self.slowest = 0.0
        # Gray faults have random numbers of their own, so that they do not change the other faults of a seed.
        self.gray, self.gray_rng = gray, random.Random(f"gray {seed}")
        self.probe: WriteProbe | None = None
        # Of the acknowledged writes of the probe: when each began, and when it ended.
        self.writes: list[tuple[float, float]] = []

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
        # A mirror stays with a node until it fails, so each of them begins at another one.
        for number, order in enumerate((nodes, nodes[::-1])):
            self.mirrors.append(mirror.Mirror(f"mirror-{number}", self.directory, order))
            self.mirrors[-1].start(wait=False)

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

    def watch_availability(self) -> None:
        """Starts the write probe and the readers of health. An upgrade has neither, because older releases fail these checks."""
        self.cluster.create_probe_topic(client.BROKERS[0])

        def note_write(begun: float) -> None:
            self.writes.append((begun, time.monotonic()))
            self.history.saw_now("acknowledged")

        addresses = [node.kafka for node in self.cluster.nodes]
        self.probe = WriteProbe(addresses, note_write, lambda: self.history.saw_now("attempted"), is_large=self.gray)
        self.probe.start()
        self.wait(START_SECONDS, "a write of the probe is acknowledged", lambda: self.writes)
        for node in self.cluster.nodes:
            self.readers.append(watchers.HealthReader(node, self.history, self.over))
            self.readers[-1].start()

    def expect_writes(self, seconds: float | None, faults: str = "") -> None:
        self.history.saw_now("expected", seconds=seconds, faults=faults)

    def first_write_after(self, moment: float) -> float | None:
        """When the first write that began after this moment was acknowledged."""
        return next((ended for begun, ended in self.writes if begun > moment), None)

    def inject_faults(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.any_problem():
            if self.gray and self.gray_rng.random() < GRAY_SHARE:
                self.inject_gray_faults(gray_faults.draw(self.gray_rng))
                continue
            self.expect_writes(None)
            time.sleep(self.nemesis.once())
            # Slow recoveries do not shorten the schedule of a seed.
            ended = time.monotonic()
            self.heal()
            end += time.monotonic() - ended
            time.sleep(self.nemesis.calm_seconds())

    def inject_gray_faults(self, names: list[str]) -> None:
        """Begins these faults in a complete quorum, and ends them when writes succeed again or both checks have their result."""
        self.wait(MEMBERS_SECONDS, "all nodes vote", self.cluster.add_missing_voters)
        self.wait(RECOVERY_SECONDS, "all nodes are ready", lambda: all(node.is_ready() for node in self.cluster.nodes))
        leader = self.wait(RECOVERY_SECONDS, "a node leads", self.cluster.leader)
        faults = gray_faults.GrayFaults(self.cluster, leader, self.gray_rng)
        self.expect_writes(None)
        faults.begin(names)
        begun, limit = time.monotonic(), faults.resume_seconds()
        self.expect_writes(limit, ", ".join(names))
        # Without a majority there is only the status to judge, for which stalls of this machine count.
        clock = self.history.running_time if limit else time.monotonic
        writes, progress_time = len(self.writes), clock()
        while clock() - progress_time < max(OUTAGE_SECONDS, (limit or 0) + 1):
            if len(self.writes) > writes:
                writes, progress_time = len(self.writes), clock()
            resumed = self.first_write_after(begun)
            # Writes can also succeed before the quorum reacts to a fault, and must go on after that.
            if resumed and self.first_write_after(max(resumed, begun + faults.detection_seconds) + GRAY_SECONDS):
                allowed = f", of {limit:.1f} s that are allowed" if limit else ""
                note(f"writes resumed after {resumed - begun:.2f} s{allowed}")
                break
            time.sleep(0.1)
        self.expect_writes(None)
        self.heal()
        self.cluster.set_broker_defaults({})

    def heal(self) -> None:
        """Ends all faults, and waits until requests are answered and writes succeed."""
        self.note_exits()
        self.cluster.heal()
        if self.brokers:
            self.brokers.heal()
        healed = time.monotonic()
        # The start of a process does not count as an outage.
        for node in self.cluster.nodes:
            self.wait(START_SECONDS, f"{node.id} has started", lambda: node.exit_status() is not None or node.is_alive())
        self.expect_writes(gray_faults.HEALED_SECONDS, "all faults have ended")
        self.wait(RECOVERY_SECONDS, "requests are answered again", lambda: self.history.answered_at > healed)
        took = self.wait(RECOVERY_SECONDS, "writes succeed again", lambda: self.first_write_after(healed)) - healed
        self.slowest = max(self.slowest, took)
        note(f"healed; a write succeeded after {took:.2f} s")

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
        if self.probe:
            self.probe.stop()
        for thread in self.clients + self.readers + self.watchers:
            thread.join()
        self.note_exits()
        last = client.Client(self.seed, CLIENTS, self.cluster, {}, self.history, self.over)
        for name in list(self.history.topics):
            self.wait(RECOVERY_SECONDS, f"{name} is read", lambda: last.ask(name, "read"))
        self.history.close()
        self.wait(MEMBERS_SECONDS, "all nodes vote", self.cluster.add_missing_voters)
        self.wait(RECOVERY_SECONDS, "all nodes show the same", self.agree)
        self.compare_mirrors()
        if self.brokers and not self.problems:
            self.problems += self.brokers.end(note)
        for node in self.cluster.nodes:
            node.kill()

    def compare_mirrors(self) -> None:
        """The mirrors of the manual, which have run through all faults, must end equal to `yakt dump`."""

        def are_equal() -> int:
            dumped = mirror.dumped_state(self.cluster.nodes[0])
            if found := [line for it in self.mirrors for line in mirror.differences(it, dumped)]:
                raise OSError("; ".join(found[:5]))
            return len(dumped)

        count = self.wait(RECOVERY_SECONDS, "the mirrors equal yakt dump", are_equal)
        note(f"{len(self.mirrors)} mirrors equal yakt dump in {count} objects")
        for it in self.mirrors:
            it.kill()

    def agree(self):
        shown = [node.request_json("/v1/topics?consistent=false") for node in self.cluster.nodes]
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
        note(f"after the slowest recovery a write succeeded in {self.slowest:.1f} s")
        note(f"{len(log.batches)} batches up to offset {log.end} were seen; fetches that were answered: {fetches}")
        if not (self.history.answers and blocks and log.batches):
            self.problems.append("nothing happened")
        if self.probe:
            note(f"{judges.availability.writes} writes of the probe and {judges.availability.reports} reports of health were judged")
            note(f"this machine stalled for {self.history.stalls.seconds():.1f} s, which do not count as time without writes")
            if not judges.availability.reports:
                self.problems.append("no node has reported the health of the cluster")
        if not self.problems:
            self.problems += check_judges.overlooked(self.history, note)


def parse_turns(text: str) -> list[list[str]]:
    turns = [turn.split("+") for turn in text.split(",")]
    for name in {name for turn in turns for name in turn} - set(gray_faults.NAMES):
        raise argparse.ArgumentTypeError(f"{name} is not one of {', '.join(gray_faults.NAMES)}")
    return turns


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--minutes", type=float, required=True)
    parser.add_argument("--nodes", type=int, required=True)
    parser.add_argument("--directory", required=True)
    parser.add_argument("--brokers", action="store_true")
    parser.add_argument("--secured", action="store_true")
    parser.add_argument("--gray", action="store_true")
    parser.add_argument("--gray-only", type=parse_turns)
    parser.add_argument("--upgrade-to", metavar="PROGRAM", help="no faults: the nodes get this program, one by one")
    args = parser.parse_args()
    if args.upgrade_to:
        client.Client.read_query = "?consistent=true"
    shutil.rmtree(args.directory, ignore_errors=True)
    os.makedirs(args.directory)
    if args.brokers:
        import brokers as stock  # needs the Kafka clients of scripts/setup
    else:
        stock = None
    run = Run(args.seed, args.nodes, args.directory, stock, args.secured, args.gray or bool(args.gray_only))
    run.begin()
    try:
        if args.upgrade_to:
            upgrade.Upgrade(run, args.upgrade_to, note).go_through()
        elif args.gray_only:
            run.watch_availability()
            for names in args.gray_only:
                run.inject_gray_faults(names)
        else:
            run.watch_availability()
            run.inject_faults(args.minutes * 60)
        run.end()
    except SystemExit:
        # What was found before often explains why the run cannot go on.
        for problem in run.problems + run.history.judges.problems:
            note(problem)
        raise
    run.judge()
    for problem in run.problems[:20]:
        note(problem)
    replay = f"scripts/suites/chaos --seed {args.seed} --minutes {args.minutes:g} --nodes {args.nodes}"
    replay = "scripts/suites/upgrade" if args.upgrade_to else replay
    replay += " --brokers" if args.brokers else ""
    replay += " --secured" if args.secured else ""
    replay += " --gray" if args.gray else ""
    replay += f" --gray-only {','.join(map('+'.join, args.gray_only))}" if args.gray_only else ""
    print(f"{'FAILED' if run.problems else 'nothing was lost'}: {replay} (all of it in {args.directory})")
    return 1 if run.problems else 0


if __name__ == "__main__":
    sys.exit(main())
