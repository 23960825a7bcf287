"""Measures the resource usage of controllers under constant topic creation and deletion. Run by `scripts/suites/soak`."""

import argparse
import itertools
import os
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from resource_usage import HISTORY_BYTES_DEFAULT, Usage, exceeded_limits, highest, measure

from harness import frames, observer, topic_requests
from harness.cluster import Cluster, free_address

FOLDER = Path("target/soak") / str(os.getpid())
BROKERS, PARTITIONS, NAMES, TOPICS_AT_ONCE = 3, 24, 40, 4
REPORTS = 20


def usage(cluster: Cluster, id: int) -> Usage:
    node = cluster.controllers[id]
    if node.exit_status() is not None:
        raise SystemExit(f"node {id} has ended, see {node.log}")
    return measure(node.popen().pid, cluster.disk(id))


def leader_of(cluster: Cluster) -> int:
    deadline = time.monotonic() + frames.TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        for id, address in cluster.controller_addresses.items():
            quorum = observer.describe_quorum(address)
            if quorum and quorum[0] == id:
                return id
        time.sleep(0.1)
    raise SystemExit(f"no controller leads, see {FOLDER}")


def keep_registered(address: str) -> None:
    """Registers brokers that only send heartbeats, from a thread."""
    brokers = [frames.Broker(address, 101 + nth, "127.0.0.1:1") for nth in range(BROKERS)]
    for broker in brokers:
        assert broker.register() == 0
        broker.unfence()

    def beat() -> None:
        try:
            for broker in itertools.cycle(brokers):
                broker.heartbeat()
                time.sleep(0.3)
        except OSError:
            return  # The nodes have stopped.

    threading.Thread(target=beat, daemon=True).start()


def changes(connection: frames.Connection) -> Iterator[int]:
    """Creates, alters and deletes topics without end; the error code of each request."""
    for nth in itertools.count():
        name = f"soak-{nth % NAMES}"
        yield topic_requests.create(connection, name, PARTITIONS, BROKERS)
        yield topic_requests.set_config(connection, name, "retention.ms", str(60_000 + nth))
        if nth >= TOPICS_AT_ONCE - 1:
            yield frames.delete_topic(connection, f"soak-{(nth - TOPICS_AT_ONCE + 1) % NAMES}")


def soak(cluster: Cluster, seconds: float, rate: int) -> tuple[Usage, int]:
    """Prints the highest usage of each node in each interval. Gives back the highest of all, and the failed changes."""
    leader = leader_of(cluster)
    keep_registered(cluster.controller_addresses[leader])
    load = changes(frames.Connection(cluster.controller_addresses[leader]))
    print(f"node {leader} leads; a column for each node, with its highest value since the line above")
    print(row("minute", "changes", ["memory, MB", "disk, MB", "open files", "threads"]))
    begin, done, failed, all_usages = time.monotonic(), 0, 0, []
    for report in range(1, REPORTS + 1):
        samples: list[list[Usage]] = []
        end = begin + seconds * report / REPORTS
        while not samples or time.monotonic() < end:
            next_sample = min(end, time.monotonic() + 2)
            while (now := time.monotonic()) < next_sample:
                time.sleep(max(0, begin + done / rate - now))
                failed += next(load) != 0
                done += 1
            samples.append([usage(cluster, id) for id in cluster.controllers])
        usages = [highest(of_node) for of_node in zip(*samples, strict=True)]
        columns = [" ".join(f"{value:4}" for value in values) for values in zip(*usages, strict=True)]
        print(row(f"{(time.monotonic() - begin) / 60:.1f}", str(done), columns), flush=True)
        all_usages += usages
    return highest(tuple(all_usages)), failed


def row(minute: str, count: str, columns: list[str]) -> str:
    return f"{minute:>7} {count:>9} | " + " | ".join(f"{it:>14}" for it in columns)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/suites/soak")
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--nodes", type=int, choices=(1, 3, 5), default=3)
    parser.add_argument("--rate", type=int, default=200)
    parser.add_argument("--override", action="append", default=[])
    args = parser.parse_args()
    if args.minutes <= 0 or args.rate <= 0 or not all("=" in it for it in args.override):
        parser.error("--minutes and --rate must be above 0, and --override must be KEY=VALUE")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped by a signal"))
    FOLDER.mkdir(parents=True)
    overrides = dict(it.split("=", 1) for it in args.override)
    with Cluster(FOLDER, "soak", {id: free_address() for id in range(1, args.nodes + 1)}) as cluster:
        for id in cluster.controller_addresses:
            cluster.declare_controller(id, {"yakt.log": "warn"} | overrides).start(wait=False)
        most, failed = soak(cluster, args.minutes * 60, args.rate)
    problems = exceeded_limits(most, int(overrides.get("yakt.history.retention.bytes", HISTORY_BYTES_DEFAULT)))
    problems += [f"{failed} changes failed"] if failed else []
    if problems:
        raise SystemExit("\n".join([*problems, f"logs and data are in {FOLDER}"]))
    print("within the limits: {} MB of memory, {} MB of disk, {} open files, {} threads".format(*most))
    shutil.rmtree(FOLDER)


main()
