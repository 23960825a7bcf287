# Kafka's own tool adds controllers to a running quorum and takes them out again; who is left can lead.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/quorum-voters/story.py"
