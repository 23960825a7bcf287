"""The only broker is away while topics are deleted, and needs hundreds of Fetch responses to catch up.

It fetches one batch at a time, and slowly until it is ready to act on metadata. So it would act on a state before the deletion.
"""

import glob
import itertools
import os
import threading
import time

from harness import frames, observer, slow_controller, topic_requests
from harness.progress import say, until
from harness.restore_cluster import RestoreCluster

TOPICS = ("by-log", "by-snapshot", "restored-first", "cut-off")
BATCHES_BEHIND = 300
FETCH_SECONDS = 0.25
SNAPSHOT_BYTES = 1_000_000
# What a broker logs when it has installed all that acts on metadata.
READY_FOR_METADATA = "Waiting for the controller to acknowledge that we are caught up"


class FarBehindCluster(RestoreCluster):
    def start(self) -> None:
        self.is_slow = threading.Event()
        self.numbers = itertools.count(1)
        slow_controller.start(
            self,
            lambda key: FETCH_SECONDS if key == observer.FETCH and self.is_slow.is_set() else 0,
            f"metadata.log.max.record.bytes.between.snapshots={SNAPSHOT_BYTES}",
            "broker.session.timeout.ms=6000",
        )
        self.add_broker(1, controller_quorum_fetch_max_bytes=1, broker_heartbeat_interval_ms=500)
        self.controller = frames.Connection(self.at_controllers)
        assert topic_requests.create(self.controller, "other", 1, 1) == 0

    def write_batch(self, entries: int = 1) -> None:
        value = ",".join([f"{next(self.numbers)}:1"] * entries)
        assert topic_requests.set_config(self.controller, "other", "leader.replication.throttled.replicas", value) == 0

    def await_snapshot(self) -> None:
        def newest() -> str:
            return max(glob.glob(os.path.join(self.disk(3001), "**", "0*.checkpoint"), recursive=True), default="")

        before = newest()
        for _ in range(SNAPSHOT_BYTES // 16_000 + 1):
            self.write_batch(entries=4_000)
        until("there is another snapshot", lambda: newest() != before)

    def delete_late(self, topic: str) -> None:
        for _ in range(BATCHES_BEHIND):
            self.write_batch()
        assert frames.delete_topic(self.controller, topic) == 0

    def start_slowly(self) -> None:
        self.is_slow.set()
        self.brokers[1].start(wait=False)
        self.brokers[1].wait_line(READY_FOR_METADATA)
        time.sleep(4 * FETCH_SECONDS)
        self.is_slow.clear()
        self.await_brokers()

    def say_directories(self, topic: str) -> None:
        deleted, stray = (len(glob.glob(f"{self.disk(1)}/{topic}-*-{end}")) for end in ("delete", "stray"))
        say(f"  {topic}: {deleted} deleted, {stray} stray")


def main() -> None:
    with FarBehindCluster("far-behind", controllers=1, brokers=1) as cluster:
        cluster.start()
        broker = cluster.brokers[1]
        for topic in TOPICS:
            cluster.fill(topic)
        cluster.yakt("backup", cluster.at_controllers, "-o", "backups")

        say("the broker starts, and reads the log")
        broker.terminate()
        cluster.delete_late("by-log")
        cluster.start_slowly()
        cluster.say_directories("by-log")

        say("the broker starts, and needs a snapshot; the newest is older than the deletion")
        broker.terminate()
        cluster.await_snapshot()
        cluster.await_snapshot()
        cluster.delete_late("by-snapshot")
        cluster.start_slowly()
        cluster.say_directories("by-snapshot")

        say("the topics are restored, and the broker starts")
        broker.terminate()
        cluster.delete_late("restored-first")
        cluster.restore("--topics")
        cluster.strays(1)
        cluster.start_slowly()
        cluster.say_records("by-log", "by-snapshot", "restored-first")

        say("the topic is restored while the broker runs and is cut off")
        broker.pause()
        until("the broker is fenced", lambda: "; fenced: 1" in cluster.yakt("status", cluster.at_controllers))
        assert frames.delete_topic(cluster.controller, "cut-off") == 0
        cluster.restore("--topics")
        broker.resume()
        cluster.settle()
        cluster.say_records("cut-off")
        cluster.check_brokers()


main()
