# What YAKt does while secured brokers do not tell it their files, and the repair of internal topics with a wrong size.
# subjects: mixed
# stages: offline
# seconds: 900
# long: yes
"$PYTHON" "$COMPAT/cases/broker-files/story.py"
exec "$PYTHON" "$COMPAT/cases/broker-files/repair.py"
