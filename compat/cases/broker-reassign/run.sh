# Partitions move between three stock brokers: kafka-reassign-partitions, every sub-command of it.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/broker-reassign/story.py"
