"""Runs scenarios against the controllers that SUBJECT names, inside the namespaces of scripts/suites/double-faults.

run_scenarios.py RESULTS_FOLDER SCENARIOS
"""

import itertools
import sys
import time
from pathlib import Path

import hosts
import timeline
from faults import Faults
from results import Result, result_path
from scenarios import SCENARIOS, Scenario, select
from workload import ASSIGNMENT, TOPICS, Writer

from harness import clients, moves_cluster
from harness.namespaces import Net
from harness.progress import note, until
from harness.stock import ON_YAKT, StockCluster

SUBJECT = "yakt" if ON_YAKT else "kafka"
# Kafka's defaults, in place of the values of tests/system/harness/stock.py.
DEFAULTS = {"broker.session.timeout.ms": None, "min.insync.replicas": None}
CONTROLLER = DEFAULTS | {"yakt.moves.disk.max.percent": 100}
BROKER = DEFAULTS | moves_cluster.BROKER | {"auto.create.topics.enable": "false"}


def start_cluster(cluster: StockCluster) -> None:
    hosts.move_to_hosts(cluster)
    cluster.add_controllers(**CONTROLLER)
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False, **BROKER)
    cluster.await_brokers()


def run_scenario(scenario: Scenario, faults: Faults) -> Result:
    cluster = faults.cluster
    writers = {
        kind: Writer(cluster.at_brokers, topic, *TOPICS[kind]) for kind, topic in zip(TOPICS, faults.topics, strict=True)
    }
    for writer in writers.values():
        writer.start()
    for writer in writers.values():
        writer.await_initial_records()
    # YAKt begins to watch a broker at its first heartbeat after it is unfenced.
    for id in cluster.brokers:
        faults.await_heartbeat(id)
    time.sleep(0.5)

    begin = time.time()
    faults.run(scenario.steps)
    cluster.await_brokers()
    faults.await_leaders()
    for topic in faults.topics:
        until(f"all replicas of {topic} are in sync", lambda it=topic: is_in_sync(faults, it), pause=0.2)
    for writer in writers.values():
        writer.stop()
    counts = {kind: writer.count() for kind, writer in writers.items()}
    cluster.check_brokers()

    events = faults.events + timeline.read_events(cluster.dump_log(), faults.topics)
    events.sort(key=lambda it: it.time)
    note("  " + ", ".join(f"{it.time - begin:.2f} s {it.kind} {it.broker}" for it in events if not it.partition))
    heartbeats = {id: [it.time for it in faults.capture.heartbeats[id]] for id in cluster.brokers}
    return Result(
        acks_all={kind: count for kind, count in counts.items() if TOPICS[kind][0] == "all"},
        acks_one=counts["one"],
        seconds_without_leader=timeline.seconds_without_leader(events, time.time()),
        session_violations=timeline.session_violations(events, heartbeats),
    )


def is_in_sync(faults: Faults, topic: str) -> bool:
    in_sync = [it for it in faults.describe(topic).values() if it.leader >= 0 and set(it.isrs) == set(it.replicas)]
    return len(in_sync) == len(ASSIGNMENT)


def prepare_reuse(previous: Faults) -> None:
    """Removes what a scenario leaves behind: its topics, and what the controller has learned from a firewall."""
    admin = clients.admin(previous.cluster.at_brokers)
    for deletion in admin.delete_topics(previous.topics).values():
        deletion.result()
    for id in previous.firewalled:
        previous.stop(id)
        previous.start(id)
    previous.cluster.await_brokers()


def cluster_key(scenario: Scenario) -> tuple[int, int, str]:
    """Consecutive scenarios with the same key share a cluster. A decommission leaves its cluster without a broker."""
    return scenario.controllers, scenario.brokers, scenario.name if "decommission" in scenario.steps else ""


def main(folder: str, names: str) -> None:
    scenarios, numbers = select(names), itertools.count(1)
    for scenario in scenarios:
        result_path(Path(folder), SUBJECT, scenario).unlink(missing_ok=True)
    net = Net(seed=0, hosts=hosts.broker_host(max(it.brokers for it in SCENARIOS)))
    capture = hosts.HeartbeatCapture()
    capture.start()
    for index, ((controllers, brokers, _), group) in enumerate(itertools.groupby(scenarios, cluster_key), 1):
        with StockCluster(f"cluster-{index}", controllers, brokers) as cluster:
            start_cluster(cluster)
            faults = None
            for scenario in group:
                if faults:
                    prepare_reuse(faults)
                note(f"{SUBJECT}, {scenario.name}, {cluster.name}, {time.strftime('%T')}")
                prefix = f"{next(numbers)}-{scenario.name}"
                faults = Faults(cluster, net, capture, [f"{prefix}-{kind}" for kind in TOPICS])
                result = run_scenario(scenario, faults)
                note(f"  {result}")
                result.store(result_path(Path(folder), SUBJECT, scenario))


if __name__ == "__main__":
    main(*sys.argv[1:])
