# A broker is decommissioned under load, and an empty one is filled by a rebalance.
# subjects: mixed
# stages: offline
# seconds: 600
PYTHONPATH=$COMPAT exec "$PYTHON" "$COMPAT/cases/moves/story.py"
