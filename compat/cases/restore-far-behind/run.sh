# A broker misses the deletion of topics and much other metadata; it keeps their records while it catches up.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/restore-far-behind/story.py"
