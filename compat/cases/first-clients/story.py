"""Each client bootstraps at a controller, and is the first to need a topic, a group and a transaction."""

import os
import subprocess
import threading

from confluent_kafka import ConsumerGroupTopicPartitions
from kafka import KafkaConsumer, KafkaProducer

from harness import clients
from harness.progress import TIMEOUT_SECONDS, say, until
from harness.stock import JAVA, StockCluster

INTERNAL_TOPICS = ["__consumer_offsets", "__transaction_state"]
# As in the controller.properties that Kafka ships. Apache's controller does not apply them to these topics.
SAMPLE_OF_KAFKA = {
    "num_partitions": 1,
    "offsets_topic_num_partitions": None,
    "offsets_topic_replication_factor": 1,
    "transaction_state_log_num_partitions": None,
    "transaction_state_log_replication_factor": 1,
    "transaction_state_log_min_isr": 1,
}
BROKER = {"num_partitions": 4, "offsets_topic_num_partitions": 3, "transaction_state_log_num_partitions": 2}


def run(*command: str, text: str = "") -> None:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr


def with_kcat(at: str, name: str) -> None:
    run("kcat", "-b", at, "-P", "-t", name, text="first\n")
    run("kcat", "-b", at, "-G", name, "-X", "auto.offset.reset=earliest", "-c", "1", name)
    run("kcat", "-b", at, "-P", "-m", str(TIMEOUT_SECONDS), "-t", name, "-X", f"transactional.id={name}", text="second\n")


def with_librdkafka(at: str, name: str) -> None:
    assert clients.produce(at, name, ["first"]) == 1
    assert clients.read_by_group(at, name, name, 1) == ["first"]
    clients.transaction(clients.transactional(at, name), name, ["second"], commit=True)


def with_kafka_python(at: str, name: str) -> None:
    producer = KafkaProducer(bootstrap_servers=at, acks="all")
    producer.send(name, b"first").get(TIMEOUT_SECONDS)
    producer.close()
    consumer = KafkaConsumer(name, bootstrap_servers=at, group_id=name, auto_offset_reset="earliest")
    until("kafka-python reads a record", lambda: consumer.poll(500))
    consumer.commit()
    consumer.close()
    producer = KafkaProducer(bootstrap_servers=at, transactional_id=name)
    producer.init_transactions()
    producer.begin_transaction()
    producer.send(name, b"second")
    producer.commit_transaction()
    producer.close()


def with_go(at: str, name: str) -> None:
    run(os.path.join(os.environ["BIN"], "first-use"), at, name)


CLIENTS = {
    "kcat": with_kcat,
    "librdkafka": with_librdkafka,
    "kafka-python": with_kafka_python,
    "java": lambda at, name: run(*JAVA, "FirstUse", at, name),
    "franz-go": with_go,
    "sarama": with_go,
}


def shape(cluster: StockCluster, topic: str) -> str:
    """The numbers of partitions and replicas."""
    partitions = clients.described(clients.admin(cluster.at_brokers), topic)
    return f"{topic} {len(partitions)}x{len(partitions[0].replicas)}"


def committed_count(cluster: StockCluster, group: str) -> int:
    """The number of records that this group has committed."""
    admin = clients.admin(cluster.at_brokers)
    offsets = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)], request_timeout=TIMEOUT_SECONDS)
    return sum(partition.offset for partition in offsets[group].result().topic_partitions)


with StockCluster("first", controllers=1, brokers=2) as cluster:
    at = cluster.at_start
    cluster.add_controllers(**SAMPLE_OF_KAFKA)
    read: list[str] = []
    early = threading.Thread(target=lambda: read.extend(clients.read_by_group(at, "new", "early", 100)), daemon=True)
    early.start()
    cluster.add_broker(1, wait=False, **BROKER)
    cluster.add_broker(2, **BROKER)
    assert clients.produce(at, "new", range(100)) == 100
    early.join(TIMEOUT_SECONDS)
    say(f"a group that was waiting for the brokers reads {len(set(read))} of 100")
    clients.delete_topic(cluster.at_brokers, INTERNAL_TOPICS[0])

    for index, (name, use) in enumerate(CLIENTS.items()):
        for topic in INTERNAL_TOPICS * (index > 0):
            clients.delete_topic(cluster.at_brokers, topic)
        cluster.settle()
        use(at, name)
        cluster.settle()
        say(f"{', '.join(shape(cluster, it) for it in [name, *INTERNAL_TOPICS])}; {committed_count(cluster, name)} committed")

    groups = [f"billing-{number}" for number in range(8)]
    for group in groups:
        clients.read_by_group(at, "new", group, 42)
    for broker in cluster.brokers.values():
        broker.terminate()
    for broker in cluster.brokers.values():
        broker.start(wait=False)
    cluster.await_brokers()
    say(f"after a restart of the brokers, {sum(committed_count(cluster, it) == 42 for it in groups)} of 8 groups have their offsets")
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
