# Rules are stored under Apache's controller, and stay through migrations to YAKt and back, with Kafka 4.0 and the newest.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
exec "$PYTHON" "$COMPAT/cases/policy-migration/rules.py"
