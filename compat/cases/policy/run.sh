# Topic policies and a protected topic, as Kafka's tools and a client see them through a broker.
# subjects: mixed
# stages: offline
exec "$PYTHON" "$COMPAT/cases/policy/story.py"
