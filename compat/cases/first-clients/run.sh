# Clients that ask YAKt before anything is there: topics and coordinators come into being, and grow with the brokers.
# subjects: mixed
# stages: offline
# seconds: 900
exec "$PYTHON" "$COMPAT/cases/first-clients/story.py"
