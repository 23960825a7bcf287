# Brokers of 3.9, 4.0, 4.1 and the newest go to YAKt and back, and get metadata after a pause, also with their old files.
# subjects: mixed
# stages: offline
# seconds: 1800
# long: yes
exec "$PYTHON" "$COMPAT/cases/hand-back-paused/paused.py"
