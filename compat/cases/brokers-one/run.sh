# One controller and one stock broker: boot, clients, configurations, tools, a clean stop and a restart.
# subjects: kafka mixed
# stages: offline
# seconds: 900
# long: kafka
exec "$PYTHON" "$COMPAT/cases/brokers-one/story.py"
