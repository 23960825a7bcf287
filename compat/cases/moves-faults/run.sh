# Controllers and brokers are killed and restarted while brokers are decommissioned.
# subjects: mixed
# stages: offline
# seconds: 1200
# long: yes
exec "$PYTHON" "$COMPAT/cases/moves-faults/story.py"
