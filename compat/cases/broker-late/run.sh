# Brokers with an empty directory, or that were off while the log was cut, begin with a snapshot, which Kafka's tools read too.
# subjects: kafka mixed
# stages: offline
# seconds: 1200
# long: kafka
exec "$PYTHON" "$COMPAT/cases/broker-late/story.py"
