"""A cluster whose topics are deleted and restored, with the commands of the manual."""

import subprocess

import clients
from stock import YAKT, Cluster, note, say, until

RECORDS = 200
PARTITIONS = 4


class Restoring(Cluster):
    def fill(self, topic: str) -> None:
        """Creates the topic on all brokers, with records."""
        clients.create_topic_at(self.at_brokers, topic, [list(self.brokers)] * PARTITIONS)
        assert clients.produce(self.at_brokers, topic, range(RECORDS)) == RECORDS

    def yakt(self, *words: str) -> str:
        done = subprocess.run([YAKT, *words], check=False, capture_output=True, text=True, timeout=120, cwd=self.folder)
        note(done.stdout + done.stderr)
        return done.stdout + done.stderr

    def restore(self, *options: str) -> str:
        return self.yakt("restore", self.at_controllers, "--from", "backups", "--yes", *options)

    def strays(self, id: int, *options: str) -> str:
        """Restores what it lists, and gives back the list."""
        command = ["strays", "-c", f"{id}.properties", *options]
        shown = self.yakt(*command)
        self.yakt(*command, "--confirm", shown.split()[-1])
        return shown

    def start_broker(self, id: int) -> None:
        self.brokers[id].start(wait=False)
        self.await_brokers()

    def tell(self, *topics: str) -> None:
        for topic in topics:
            until(
                f"{topic} has leaders",
                lambda topic=topic: len(clients.leaders(clients.admin(self.at_brokers), topic)) == PARTITIONS,
            )
            read = clients.read_all(self.at_brokers, topic)
            say(f"  {topic} has {sum(map(len, read.values()))} records")
