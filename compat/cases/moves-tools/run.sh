# Decommissions beside kafka-reassign-partitions, a low throttle, a restore, and a migration to Apache's controllers.
# subjects: mixed
# stages: offline
# seconds: 1200
# long: yes
exec "$PYTHON" "$COMPAT/cases/moves-tools/story.py"
