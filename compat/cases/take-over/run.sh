# Brokers under load go from Apache's controller to YAKt and back, and notice nothing.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/take-over/story.py" 1
