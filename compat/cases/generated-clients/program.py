"""Writes the five records and a whole topic with the generated client, and keeps a mirror. The argument is the node's URL."""

import sys

from yakt_client import Client, models
from yakt_client.api.original import (
    broker_mgmt,
    create_partition,
    create_topic,
    record_producer,
    register_broker,
    register_broker_change,
    unregister_broker,
)
from yakt_client.api.v1 import get_deltas, get_topic, post_topics

PAGE_SIZE = 3


def success[T](result: T | models.Error | None) -> T:
    assert result is not None and not isinstance(result, models.Error), result
    return result


class Mirror:
    def __init__(self, client: Client) -> None:
        self.client = client
        self.cursor = "0"
        self.values: dict[tuple[str, str], object] = {}
        self.leaders: dict[str, object] = {}

    def catch_up(self) -> None:
        more = True
        while more:
            page = success(get_deltas.sync(client=self.client, after=self.cursor, limit=PAGE_SIZE))
            if page.full:
                self.values.clear()
                self.leaders.clear()
            for change in page.changes:
                if change.op == "set":
                    self.values[change.kind, change.key] = change.value
                else:
                    self.values.pop((change.kind, change.key), None)
                if change.kind == "partition" and change.op == "set":
                    self.leaders[change.key] = change.value.leader
            self.cursor, more = page.cursor, page.more

    def show(self) -> None:
        self.catch_up()
        new_mirror = Mirror(self.client)
        new_mirror.catch_up()
        assert self.values == new_mirror.values, "the mirror differs from the full state"
        print("values:", sorted({type(value).__name__ for value in self.values.values()}))
        print("leaders:", sorted(self.leaders.items()))


def write_records(client: Client) -> None:
    broker = models.RegisterBrokerBodyFields(broker_id=7, broker_host="127.0.0.1", broker_port=9092, rack_id="north")
    success(register_broker.sync(client=client, body=models.RegisterBrokerBody(fields=broker)))
    topic = models.CreateTopicBodyFields(name="likes")
    topic_id = success(create_topic.sync(client=client, body=models.CreateTopicBody(fields=topic))).topic_uuid
    partition = models.CreatePartitionBodyFields(topic_uuid=topic_id, partition_id=0, replicas=[7], isr=[7], leader=7)
    success(create_partition.sync(client=client, body=models.CreatePartitionBody(fields=partition)))
    producer = models.RecordProducerBodyFields(broker_id=7)
    block = success(record_producer.sync(client=client, body=models.RecordProducerBody(fields=producer)))
    print("first producer id:", block.producer_id)


def create_whole_topic(client: Client) -> None:
    config = models.PostTopicsBodyConfig.from_dict({"retention.ms": 1000})
    success(post_topics.sync(client=client, body=models.PostTopicsBody(name="clicks", partitions=2, config=config)))
    topic = get_topic.sync("clicks", client=client)
    assert isinstance(topic, models.TopicDetailsJson), topic
    print("clicks:", len(topic.partitions), topic.config.to_dict())


def fence_broker(client: Client) -> None:
    change = models.RegisterBrokerChangeBodyFields(broker_id=7, broker_status="FENCED")
    success(register_broker_change.sync(client=client, body=models.RegisterBrokerChangeBody(fields=change)))


def main() -> None:
    client = Client(sys.argv[1])
    mirror = Mirror(client)
    mirror.show()
    write_records(client)
    create_whole_topic(client)
    mirror.show()
    fence_broker(client)
    mirror.show()
    records = success(broker_mgmt.sync(client=client, body=models.BrokerMgmtBody(offset=0)))
    print("records:", sorted({type(record).__name__ for record in records.additional_properties.values()}))
    success(unregister_broker.sync(client=client, broker_id="7"))
    mirror.show()


if __name__ == "__main__":
    main()
