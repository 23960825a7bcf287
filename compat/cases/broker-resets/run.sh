# The same as broker-crash with 1,000 resets.
# subjects: mixed
# stages: offline
# seconds: 1800
# long: yes
RESETS=1000 exec "$PYTHON" "$COMPAT/cases/broker-crash/story.py"
