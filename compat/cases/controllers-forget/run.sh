# Controllers that lost their disks, or got an older copy, make no broker drop a topic; a person may.
# subjects: mixed
# stages: offline
# seconds: 1200
exec "$PYTHON" "$COMPAT/cases/controllers-forget/story.py"
