# Producers, consumers, groups and admin clients that are told of one address alone.
# subjects: kafka mixed
# stages: pair
# entry-points: broker yakt
# rows: client and what it does
# seconds: 600
$JAVA Clients
"$PYTHON" "$COMPAT/cases/clients/clients_in_python.py"
"$BIN/clients"
