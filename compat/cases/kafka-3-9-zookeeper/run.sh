# A cluster goes from ZooKeeper to KRaft with Kafka 3.9, then to YAKt, and is upgraded to the newest Kafka there.
# subjects: mixed
# stages: offline
# seconds: 1800
# long: yes
exec "$PYTHON" "$COMPAT/cases/kafka-3-9-zookeeper/from_zookeeper.py"
