# Clients that are told of a controller alone wait for a request that takes seconds, while they refresh their metadata.
# subjects: mixed
# stages: offline
# seconds: 300
# long: yes
exec "$PYTHON" "$COMPAT/cases/slow-requests/story.py"
