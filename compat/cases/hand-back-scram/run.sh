# A cluster with SCRAM migrates to Apache's controllers as docs/migrate.md says, and they elect a leader after all have stopped.
# subjects: mixed
# stages: offline
# seconds: 600
# long: yes
exec "$PYTHON" "$COMPAT/cases/hand-back-scram/story.py"
