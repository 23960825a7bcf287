# Every public method of Kafka's own Admin client, at every entry point.
# subjects: kafka mixed
# stages: pair
# entry-points: broker controller yakt
# rows: method of Kafka's Admin
# seconds: 900
$JAVA AdminMethods
