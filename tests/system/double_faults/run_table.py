"""Runs the stories of table rows against the controllers that SUBJECT names, inside the namespaces of scripts/suites/double-faults.

run_table.py RESULTS_FOLDER ROWS
"""

import itertools
import json
import sys
import time
from pathlib import Path

import hosts
from replicas import SETTINGS, Replicas
from table import result_path, select
from table_stories import STORIES, ClusterKind

from harness.namespaces import Net
from harness.progress import note
from harness.stock import ON_YAKT, StockCluster

SUBJECT = "yakt" if ON_YAKT else "kafka"
BROKER = {"log.flush.start.offset.checkpoint.interval.ms": 1000}


def start_cluster(cluster: StockCluster, kind: ClusterKind) -> None:
    hosts.move_to_hosts(cluster)
    cluster.add_controllers(kind.release, **SETTINGS, **kind.settings)
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False, **SETTINGS, **BROKER, **kind.settings)
    cluster.await_brokers()


def main(folder: str, names: str) -> None:
    rows = {it.name for it in select(names, SUBJECT)}
    for row in rows:
        result_path(Path(folder), SUBJECT, row).unlink(missing_ok=True)
    net = Net(seed=0, hosts=hosts.broker_host(max(it.cluster.brokers for it in STORIES)))
    stories = [it for it in STORIES if rows.intersection(it.rows)]
    for index, (kind, group) in enumerate(itertools.groupby(stories, lambda it: it.cluster), 1):
        with StockCluster(f"cluster-{index}", 1, kind.brokers) as cluster:
            start_cluster(cluster, kind)
            for story in group:
                note(f"{SUBJECT}, {', '.join(story.rows)}, {cluster.name}, {time.strftime('%T')}")
                for row, counts in story.run(Replicas(cluster, net)):
                    note(f"  {row}: {counts}")
                    result_path(Path(folder), SUBJECT, row).write_text(json.dumps(counts))


if __name__ == "__main__":
    main(*sys.argv[1:])
