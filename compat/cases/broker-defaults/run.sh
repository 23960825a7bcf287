# kafka-configs of 3.9 and of the newest release changes defaults for all brokers, while YAKt stores a protection, a demotion and a move.
# subjects: mixed
# stages: offline
# seconds: 600
# long: yes
exec "$PYTHON" "$COMPAT/cases/broker-defaults/story.py"
