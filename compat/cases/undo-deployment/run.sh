# yakt restore --at undoes a deployment, judges retentions by the brokers' files, and deletes records only with its code.
# subjects: mixed
# stages: offline
# long: yes
exec "$PYTHON" "$COMPAT/cases/undo-deployment/story.py"
