# A broker of Kafka 3.9: records, the topic configurations of that release, and request versions that 4.0 removed.
# subjects: kafka mixed
# stages: offline
# long: kafka
exec "$PYTHON" "$COMPAT/cases/kafka-3-9/story.py"
