# Every public method of kafka-python's admin client.
# subjects: kafka mixed
# stages: pair
# entry-points: broker yakt
# rows: method of kafka-python's KafkaAdminClient
# seconds: 900
"$PYTHON" "$COMPAT/cases/admin-kafka-python/admin.py"
