# Kafka's command line tools, every action of them, at every entry point. The actions are in commands.txt.
# subjects: kafka mixed
# stages: pair
# entry-points: broker controller yakt
# rows: command
# seconds: 900
. "$COMPAT/tools.sh"
case_folder=$COMPAT/cases/tools
files=$RUN/tools
mkdir -p "$files"

# reassignment NAME PARTITIONS: a file as kafka-reassign-partitions and kafka-leader-election read it.
reassignment() {
  echo "{\"version\": 1, \"partitions\": [$2]}" >"$files/$1.json"
}
reassignment widen '{"topic": "tools-moved", "partition": 0, "replicas": [1, 2]}'
reassignment narrow '{"topic": "tools-moved", "partition": 0, "replicas": [1]}'
reassignment wrong-broker '{"topic": "tools-moved", "partition": 0, "replicas": [1, 9]}'
reassignment wrong-partition '{"topic": "tools-moved", "partition": 9, "replicas": [1]}'
reassignment directory "{\"topic\": \"tools-moved\", \"partition\": 1, \"replicas\": [2], \"log_dirs\": [\"$RUN/broker2-more\"]}"
reassignment led '{"topic": "tools-led", "partition": 0, "replicas": [2, 1]}, {"topic": "tools-led", "partition": 1, "replicas": [2, 1]}'
reassignment elect '{"topic": "tools-led", "partition": 1}, {"topic": "tools-led", "partition": 2}'
echo '{"version": 1, "topics": [{"topic": "tools-moved"}]}' >"$files/move.json"
echo 'segment.ms=100000' >"$files/topic-configs.properties"
echo 'client.id=tools' >"$files/plain.properties"
cat >"$files/sasl.properties" <<END
security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="admin";
END
# A throttled follower still fetches a megabyte now and then, and a move must last until it is called off.
head -c 20000000 /dev/zero | tr '\0' 'x' | fold -w 1000 >"$files/megabytes"

# Only the rows of this entry point, and only its lines.
awk -v entry_point="$ENTRY_POINT" '
  /^# entry-points: / { here = ($0 " ") ~ (" " entry_point " "); next }
  /^#( |$)/ || !here { next }
  /^(broker|controller|yakt)[a-z,]*: / { if (("," $1) !~ ("," entry_point "[,:]")) next; sub(/^[a-z,]+: /, "") }
  { print }
' "$case_folder/commands.txt" | sed \
  -e "s|\bAT\b|$AT|" -e "s|SERVER|$BROKER|" -e "s|RUN/|$files/|" -e "s|CONFIG|$CONFIG|" \
  -e "s|WITH-SASL|--bootstrap-server $SASL --command-config $files/sasl.properties|" | tools | python3 "$case_folder/settle.py"
