# Brokers have only secured listeners, and the controller has no client configuration. With its own SCRAM login or certificate, it elects the replica that has all records after a power loss.
# subjects: mixed
# stages: offline
# seconds: 600
# long: yes
exec "$PYTHON" "$COMPAT/cases/own-login/story.py"
