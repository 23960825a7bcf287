# ACLs, SCRAM users and delegation tokens: made by Kafka's tools through the controller, obeyed by a stock broker.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/broker-security/story.py"
