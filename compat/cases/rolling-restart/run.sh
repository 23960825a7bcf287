# Three brokers are restarted under load: with the loop of the manual, or under Apache's controllers with SIGTERM alone.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/rolling-restart/story.py"
