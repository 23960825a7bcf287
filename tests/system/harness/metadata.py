"""What the records of a metadata log add up to, as far as the stories look: brokers, topics, partitions, leaders."""

from harness.stock import parse_dump


class Metadata:
    """The metadata of a cluster as its whole log tells it, now."""

    def __init__(self, cluster):
        self.directories, self.controllers, self.topics, self.partitions = {}, set(), {}, {}
        # Brokers that announce their end, that were fenced after that, and that led something until then.
        self.leaving, self.left, self.led_until_fenced = set(), set(), set()
        for type, data in parse_dump(cluster.dump_log()):
            getattr(self, type.lower().removesuffix("_record"), lambda _data: None)(data)

    def register_broker(self, data):
        self.directories[data["brokerId"]] = set(data["logDirs"])
        self.leaving.discard(data["brokerId"])

    def broker_registration_change(self, data):
        if data.get("logDirs"):
            self.directories[data["brokerId"]] = set(data["logDirs"])
        if data.get("inControlledShutdown") == 1:
            self.leaving.add(data["brokerId"])
        if data.get("fenced") == 1 and data["brokerId"] in self.leaving:
            self.left.add(data["brokerId"])
            if self.led_by(data["brokerId"]):
                self.led_until_fenced.add(data["brokerId"])

    def register_controller(self, data):
        self.controllers.add(data["controllerId"])

    def unregister_controller(self, data: dict[str, int]) -> None:
        self.controllers.remove(data["controllerId"])

    def topic(self, data):
        self.topics[data["topicId"]] = data["name"]

    def remove_topic(self, data):
        name = self.topics.pop(data["topicId"])
        self.partitions = {key: it for key, it in self.partitions.items() if key[0] != name}

    def partition(self, data):
        self.partitions[self.topics[data["topicId"]], data["partitionId"]] = data

    def partition_change(self, data):
        told = {key: value for key, value in data.items() if value is not None}
        self.partitions[self.topics[data["topicId"]], data["partitionId"]].update(told)

    def led_by(self, broker):
        return [key for key, it in self.partitions.items() if it["leader"] == broker]

    def places(self, topic, broker):
        """Partition to the directory of its replica on this broker."""
        return {
            id: it["directories"][it["replicas"].index(broker)]
            for (name, id), it in sorted(self.partitions.items())
            if name == topic and broker in it["replicas"]
        }

    def standing(self, topic, partition=0):
        """Leader, ISR and eligible leader replicas, in words."""
        it = self.partitions[topic, partition]
        elr, last = it.get("eligibleLeaderReplicas") or [], it.get("lastKnownElr") or []
        return f"leader {it['leader']}, ISR {sorted(it['isr'])}, ELR {sorted(elr)}, last known {sorted(last)}"
