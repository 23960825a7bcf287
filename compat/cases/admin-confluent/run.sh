# Every public method of confluent-kafka's admin client, which is librdkafka's.
# subjects: kafka mixed
# stages: pair
# entry-points: broker yakt
# rows: method of confluent-kafka's AdminClient
# seconds: 900
"$PYTHON" "$COMPAT/cases/admin-confluent/admin.py"
