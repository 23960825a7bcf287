# Protection against the files of brokers, the repair of a topic under rules, and undo during a decommission; records are counted.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/guardrails/story.py"
