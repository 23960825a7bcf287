# A combined server of Kafka's quickstart goes to YAKt with its data, and its controller cannot start on YAKt's directory.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/take-over-combined/story.py" short
