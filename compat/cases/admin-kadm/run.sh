# Every exported method of kadm.Client, the admin client of franz-go.
# subjects: kafka mixed
# stages: pair
# entry-points: broker yakt
# rows: method of kadm.Client
# seconds: 900
"$BIN/kadm"
