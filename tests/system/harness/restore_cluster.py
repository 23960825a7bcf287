"""A cluster whose topics are deleted and restored, with the commands of the manual."""

from harness import clients
from harness.node import run_yakt
from harness.progress import note, say, until
from harness.stock import StockCluster

RECORDS = 200
PARTITIONS = 4


class RestoreCluster(StockCluster):
    def fill(self, topic: str, replicas: list[list[int]] | None = None) -> None:
        """Creates the topic with records, by default on all brokers."""
        clients.create_topic_at(self.at_brokers, topic, replicas or [list(self.brokers)] * PARTITIONS)
        assert clients.produce(self.at_brokers, topic, range(RECORDS)) == RECORDS

    def yakt(self, *words: str) -> str:
        done = run_yakt(*words, seconds=120, cwd=self.folder)
        note(done.stdout + done.stderr)
        return done.stdout + done.stderr

    def delete(self, *topics: str) -> None:
        running = ",".join(self.broker_addresses[id] for id in self.running(self.brokers))
        for topic in topics:
            clients.delete_topic(running, topic)

    def restore(self, *options: str) -> str:
        """Carries out the plan for the newest backup."""
        command = ["restore", self.at_controllers, "--from", "backups", *options]
        return self.yakt(*command, "--confirm", self.yakt(*command).split()[-1])

    def strays(self, id: int, *options: str) -> str:
        """Restores what it lists, and returns all that it prints."""
        command = ["strays", "-c", f"{id}.properties", *options]
        shown = self.yakt(*command)
        return shown + (self.yakt(*command, "--confirm", shown.split()[-1]) if "--confirm" in shown else "")

    def start_broker(self, id: int) -> None:
        self.brokers[id].start(wait=False)
        self.await_brokers()

    def say_records(self, *topics: str) -> None:
        for topic in topics:
            clients.await_leaders(self.at_brokers, topic, PARTITIONS)
            read = clients.read_all(self.at_brokers, topic)
            say(f"  {topic} has {sum(map(len, read.values()))} records")

    def say_replicas(self, topic: str) -> None:
        """Waits until all replicas are in sync."""
        client = clients.admin(self.at_brokers)

        def counts() -> set[int] | None:
            partitions = clients.described(client, topic).values()
            return (
                {len(it.isrs) for it in partitions}
                if all(len(it.isrs) == len(it.replicas) for it in partitions)
                else None
            )

        say(f"  {topic} has {until(f'{topic} is in sync', counts)} replicas in sync")
