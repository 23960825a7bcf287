"""confluent-kafka and kafka-python, which are told of BOOTSTRAP alone: they administer, produce, consume, and
read as a group."""

import os
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer
from confluent_kafka import TopicPartition as ConfluentPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin import NewTopic as ConfluentTopic
from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic

BOOTSTRAP = os.environ["BOOTSTRAP"]
RECORDS = 100
TIMEOUT_SECONDS = 120
# librdkafka asks again soon for metadata that it did not get.
AGAIN = {"topic.metadata.refresh.interval.ms": 5000}


def say(row, *lines):
    print("## " + row, *lines, sep="\n", flush=True)


def read(poll):
    """Polls until all are read."""
    count, deadline = 0, time.monotonic() + TIMEOUT_SECONDS
    while count < RECORDS and time.monotonic() < deadline:
        count += poll()
    return count


def librdkafka(topic):
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP, "log_level": 0, **AGAIN})
    admin.create_topics([ConfluentTopic(topic, 1, 1)])[topic].result(TIMEOUT_SECONDS)
    say("librdkafka: admin", "a topic is created")
    acknowledged = []
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "acks": "all", "log_level": 0, **AGAIN})
    for number in range(RECORDS):
        producer.produce(topic, str(number), on_delivery=lambda error, _: acknowledged.append(1) if error is None else None)
    producer.flush(TIMEOUT_SECONDS)
    say("librdkafka: produce", f"{len(acknowledged)} acknowledged")
    for group in (False, True):
        consumer = Consumer({
            "bootstrap.servers": BOOTSTRAP, "group.id": topic, "auto.offset.reset": "earliest",
            "enable.auto.commit": False, "log_level": 0, **AGAIN,
        })
        if group:
            consumer.subscribe([topic])
        else:
            consumer.assign([ConfluentPartition(topic, 0, OFFSET_BEGINNING)])
        count = read(lambda: sum(1 for it in consumer.consume(RECORDS, 0.5) if it.error() is None))
        if group:
            consumer.commit(asynchronous=False)
            committed = consumer.committed([ConfluentPartition(topic, 0)], TIMEOUT_SECONDS)[0].offset
            say("librdkafka: group", f"{count} read", f"{committed} committed")
        else:
            say("librdkafka: consume", f"{count} read")
        consumer.close()
    admin.delete_topics([topic])[topic].result(TIMEOUT_SECONDS)


def kafka_python(topic):
    admin = KafkaAdminClient(bootstrap_servers=BOOTSTRAP)
    admin.create_topics([NewTopic(topic, num_partitions=1, replication_factor=1)])
    say("kafka-python: admin", "a topic is created")
    producer = KafkaProducer(bootstrap_servers=BOOTSTRAP, acks="all")
    futures = [producer.send(topic, str(number).encode()) for number in range(RECORDS)]
    say("kafka-python: produce", f"{sum(1 for it in futures if it.get(TIMEOUT_SECONDS))} acknowledged")
    partition = TopicPartition(topic, 0)
    consumer = KafkaConsumer(bootstrap_servers=BOOTSTRAP, enable_auto_commit=False)
    consumer.assign([partition])
    consumer.seek_to_beginning()
    say("kafka-python: consume", f"{read(lambda: sum(map(len, consumer.poll(500).values())))} read")
    consumer.close()
    member = KafkaConsumer(
        topic, bootstrap_servers=BOOTSTRAP, group_id=topic, enable_auto_commit=False, auto_offset_reset="earliest")
    count = read(lambda: sum(map(len, member.poll(500).values())))
    member.commit()
    say("kafka-python: group", f"{count} read", f"{member.committed(partition)} committed")
    member.close()
    producer.close()
    admin.delete_topics([topic])


librdkafka("clients-librdkafka")
kafka_python("clients-kafka-python")
