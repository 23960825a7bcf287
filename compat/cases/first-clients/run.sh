# The first topic, group and transaction of each client that bootstraps at YAKt get the numbers in the brokers' files.
# subjects: mixed
# stages: offline
# seconds: 900
exec "$PYTHON" "$COMPAT/cases/first-clients/story.py"
