# Other orders of yakt restore, yakt strays, stops, kills and starts than the manual's return all records, or stop with the next step.
# subjects: mixed
# stages: offline
# seconds: 1500
exec "$PYTHON" "$COMPAT/cases/restore-records/story.py"
