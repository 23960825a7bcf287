# A broker is decommissioned under load, an empty one is filled by a rebalance, and replication factors change.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/moves/story.py"
