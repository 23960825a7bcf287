# Crashed brokers are fenced at once and come back at once; living ones whose connections are reset are not fenced.
# subjects: mixed
# stages: offline
# seconds: 600
RESETS=30 exec "$PYTHON" "$COMPAT/cases/broker-crash/story.py"
