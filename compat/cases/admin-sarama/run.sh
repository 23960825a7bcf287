# Every method of ClusterAdmin, the admin client of Sarama.
# subjects: kafka mixed
# stages: pair
# entry-points: broker yakt
# rows: method of Sarama's ClusterAdmin
# seconds: 900
"$BIN/sarama"
