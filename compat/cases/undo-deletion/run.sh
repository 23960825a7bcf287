# The deletion of topics with three replicas and with one is undone with the commands of docs/lost-topic.md; all records return.
# subjects: mixed
# stages: offline
# seconds: 600
exec "$PYTHON" "$COMPAT/cases/undo-deletion/story.py"
