"""Runs secured controllers and stock brokers under faults, turn after turn. Run by `scripts/suites/soak --brokers`."""

import argparse
import itertools
import os
import random
import shlex
import shutil
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator

import soak_judge
from soak_clients import Clients
from soak_cluster import WAIT_SECONDS, Controller, SoakCluster
from soak_faults import SoakFaults
from soak_monitor import Monitor
from soak_records import RecordJudge
from soak_topics import COPY, INPUT, Topics

from harness import stock
from harness.node import YAKT
from harness.progress import note

PAUSE_SECONDS = 0.5
CALM_SECONDS = (5, 15)
# The copy must catch up after this many turns, long before the brokers delete its input.
TURNS_BETWEEN_COPY_CHECKS = 10
MOVE_THROTTLE = "1MB"
# A controller warns of certificates that expire soon.
SPARE_CERTIFICATE_DAYS = 365


class SoakRun:
    def __init__(self, cluster: SoakCluster, seed: int, minutes: float, rate: int) -> None:
        self.cluster, self.minutes = cluster, minutes
        self.faults = SoakFaults(seed, cluster)
        self.rng, self.counts = self.faults.rng, self.faults.counts
        self.topics, self.clients = Topics(cluster, seed, rate), Clients(cluster, lambda: self.faults.broker_isolations)
        self.monitor = Monitor(cluster, self.clients.all, minutes)
        self.thread_failures: list[str] = []
        threading.excepthook = lambda it: self.thread_failures.append("".join(traceback.format_exception(it.exc_value)))
        self.growth = "not judged"

    def run(self) -> None:
        """Raises SystemExit at the first violation."""
        self.start()
        for number, turn in enumerate(self.turns(), 1):
            if self.monitor.minute() >= self.minutes:
                break
            note(f"turn {number}: {turn.__name__}; memory, disk without journal, files, threads: {self.monitor.latest()}")
            turn()
            self.await_recovery()
            if number % TURNS_BETWEEN_COPY_CHECKS == 0:
                self.await_copy()
            self.sleep(self.rng.uniform(*CALM_SECONDS))
        self.finish()

    def start(self) -> None:
        self.faults.heal()
        self.topics.prepare()
        self.cluster.yakt("status")
        for tool in self.clients.permanent:
            tool.start()
        self.topics.start()
        self.await_recovery()
        self.monitor.start()
        note(f"the cluster is up; {self.faults.long_lived.name} is not restarted until the end")

    def turns(self) -> Iterator[Callable[[], None]]:
        """Each kind comes once at the start, so that a short run has them all."""
        kinds = [self.inject_faults, self.move_partitions, self.restart_controllers, self.restart_brokers]
        return itertools.chain(kinds, (self.rng.choices(kinds, (14, 3, 2, 1))[0] for _ in itertools.count()))

    def inject_faults(self) -> None:
        self.await_transactions()
        self.hold_faults()

    def hold_faults(self) -> None:
        self.sleep(self.faults.begin())
        note("the faults end")
        self.faults.heal()

    def move_partitions(self) -> None:
        """Removes a replica of each partition of a loaded topic, and copies it back under faults."""
        topic = self.rng.choice((INPUT, COPY))
        self.cluster.yakt("replication-factor", 2, "--topic", topic, "--yes")
        self.await_transactions()
        self.cluster.yakt_without_wait("replication-factor", 3, "--topic", topic, "--throttle", MOVE_THROTTLE, "--yes")
        self.hold_faults()
        self.await_replicas()
        self.cluster.yakt("status")
        self.cluster.yakt("moves")
        self.cluster.yakt("rebalance", "--topic", f"{INPUT},{COPY}", "--yes")
        self.counts["moves"] += 1

    def restart_controllers(self) -> None:
        self.restart_in_turn([it for it in self.cluster.nodes if it is not self.faults.long_lived])

    def restart_in_turn(self, controllers: list[Controller]) -> None:
        """The script of "Restart the controllers in turn" in docs/conventions.md."""
        self.await_transactions()
        for node in controllers:
            self.cluster.yakt("can-stop", node.id)
            self.faults.restart(node)
        self.counts["rolling restarts of controllers"] += 1

    def restart_brokers(self) -> None:
        """The script of "Restart the brokers in turn" in docs/conventions.md."""
        self.await_transactions()
        for broker in self.cluster.stock_brokers:
            self.cluster.yakt("demote", broker.id, "--if-can-stop")
            self.faults.restart(broker)
            self.cluster.yakt("demote", broker.id, "--cancel")
        self.counts["rolling restarts of brokers"] += 1

    def finish(self) -> None:
        note("the last turn: all controllers restart")
        self.restart_in_turn(self.cluster.nodes)
        self.await_recovery()
        self.topics.stop()
        self.clients.producer.terminate(WAIT_SECONDS)
        self.clients.producer.reader.join()
        self.await_copy()
        self.wait_for(lambda: ["the copier does not exit"] if self.clients.is_copier_running() else [])
        # One more start of the copier must find nothing to copy. The consumer of the copy reads on meanwhile.
        self.clients.ensure_copier_runs()
        self.wait_for(lambda: ["the copier does not exit"] if self.clients.is_copier_running() else [])
        self.await_replicas()
        self.cluster.yakt("status")
        self.sleep(CALM_SECONDS[0])
        self.wait_for(lambda: self.clients.ask(RecordJudge.final_problems))
        self.monitor.stop()
        self.check()
        growth = self.monitor.growth(self.faults.long_lived)
        if growth is not None:
            self.growth = "failed" if growth else "passed"
        if growth:
            raise SystemExit("\n".join(growth))

    def await_transactions(self) -> None:
        """Returns when the copier is at work, so that what follows meets open transactions."""
        self.clients.ensure_copier_runs()
        self.wait_for(
            lambda: ["the copier commits nothing"] if self.clients.is_copier_running() and not self.clients.copier_has_begun else []
        )

    def await_recovery(self) -> None:
        """Waits until the cluster is healthy, accepts changes and records, and all acknowledged records are consumed."""
        created, altered, acknowledged = self.topics.created, self.topics.altered, self.clients.acknowledged()
        self.await_replicas()
        self.cluster.yakt("status")
        self.wait_for(
            lambda: []
            if self.topics.created > created and self.topics.altered > altered
            else [f"topics cannot be changed: {self.topics.last_error}"]
        )
        self.wait_for(lambda: [] if self.clients.acknowledged() - acknowledged else ["no further record is acknowledged"])
        acknowledged = self.clients.acknowledged()
        self.wait_for(lambda: self.clients.ask(lambda it: it.unconsumed(acknowledged)))

    def await_replicas(self) -> None:
        self.wait_for(lambda: soak_judge.out_of_sync(self.topics.isrs()))

    def await_copy(self) -> None:
        """Waits until the copy has all records that are acknowledged now."""
        acknowledged = self.clients.acknowledged()

        def uncopied() -> list[str]:
            missing = self.clients.ask(lambda it: it.uncopied(acknowledged))
            if missing:
                self.clients.ensure_copier_runs()
            return missing

        self.wait_for(uncopied)

    def wait_for(self, problems: Callable[[], list[str]]) -> None:
        """Waits until the function returns no problem."""
        deadline = time.monotonic() + WAIT_SECONDS
        while found := problems():
            if time.monotonic() > deadline:
                raise SystemExit("\n".join([f"after {WAIT_SECONDS} s:", *found]))
            self.sleep(PAUSE_SECONDS)

    def sleep(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            self.check()
            time.sleep(min(left, PAUSE_SECONDS))

    def check(self) -> None:
        if problems := self.problems():
            raise SystemExit("\n".join(problems))

    def problems(self) -> list[str]:
        running = [it for it in [*self.cluster.servers, *self.clients.permanent] if it not in self.faults.stopping]
        return soak_judge.exited(running) + self.clients.ask(RecordJudge.problems) + self.monitor.problems() + self.thread_failures

    def summary(self) -> str:
        judge, topics, errors = self.clients.judge, self.topics, self.clients.copier_errors
        faults = ", ".join(f"{count} {kind}" for kind, count in sorted(self.counts.items())) or "no faults"
        usage = "{} MB of memory, {} MB of disk, {} open files, {} threads".format(*self.monitor.most)
        return (
            f"{self.monitor.minute():.1f} minutes; {faults}; {self.monitor.elections()} elections; "
            f"{topics.created} topics created, {topics.deleted} deleted, {topics.altered} configuration changes; "
            f"{len(judge.acknowledged.values)} records acknowledged, {len(judge.consumed.values)} consumed, "
            f"{len(judge.copied.values)} copied, {errors[soak_judge.TIMEOUTS]} timeouts of the copier, "
            f"{errors[soak_judge.REJECTED_COMMITS]} of its commits rejected; "
            f"at most {usage}; levelling off: {self.growth}"
        )


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/suites/soak")
    parser.add_argument("--brokers", action="store_true")
    parser.add_argument("--minutes", type=float, default=90)
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--rate", type=int, default=6)
    args = parser.parse_args()
    if not 0 < args.minutes < float("inf") or args.rate <= 0:
        parser.error("--minutes and --rate must be above 0")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by a signal"))
    options = f"--minutes {args.minutes:g} --seed {args.seed} --rate {args.rate}"
    command = f"YAKT={shlex.quote(YAKT)} scripts/suites/soak --brokers {options}"
    note(command)
    os.makedirs(stock.RUN)
    with SoakCluster(args.seed, days=int(args.minutes / (24 * 60)) + SPARE_CERTIFICATE_DAYS) as cluster:
        run = SoakRun(cluster, args.seed, args.minutes, args.rate)
        try:
            run.run()
        except (Exception, SystemExit, KeyboardInterrupt) as error:  # noqa: BLE001
            cause = str(error) if isinstance(error, SystemExit) else traceback.format_exc()
            others = [it for it in run.problems() if it not in cause]
            print(cause, *others, f"logs and data are in {stock.RUN}", f"to repeat the run: {command}", sep="\n")
            print(f"failed: {run.summary()}", flush=True)
            # The threads may be waiting for the brokers. The end of this process ends all others in its PID namespace.
            os._exit(1)
        for tool in run.clients.all:
            tool.ensure_stopped()
    shutil.rmtree(stock.RUN)
    print(f"passed: {run.summary()}")


if __name__ == "__main__":
    main()
