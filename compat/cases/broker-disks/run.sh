# A stock broker with two log directories: replicas are moved between them, one fails, one is replaced, one is cordoned.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/broker-disks/story.py"
