#!/usr/bin/env bash
# Stands in for the start script of Strimzi's image, with what it does to the volume: it formats what is empty, and deletes
# quorum-state. Kafka's own provider of files takes the place of Strimzi's provider of Secrets.
set -e

echo "Strimzi starts Kafka: $* $KAFKA_CLUSTER_NAME"
[ -z "$ONLY_PRINT" ] || exit 0
rm -f /tmp/yakt.state
sed 's/io.strimzi.kafka.KubernetesSecretConfigProvider/org.apache.kafka.common.config.provider.DirectoryConfigProvider/
  s/\${strimzisecrets:/&\/run\/kafka-secrets\//; s/:\*\.crt}/:all}/' custom-config/server.config >/tmp/strimzi.properties
directory=$(sed -n 's/^metadata\.log\.dir=//p' /tmp/strimzi.properties)
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xmx512m -XX:SharedArchiveFile=/run/compat/archive/kafka.jsa
  -Xlog:cds=off,cds+dynamic=off -Dlog4j2.configurationFile=custom-config/log4j2.properties -cp 'libs/*:/run/compat/classes')
# It would leave a formatted directory as it is, after the seconds that a JVM takes.
if [ ! -f "$directory/meta.properties" ]; then
  "${java[@]}" kafka.tools.StorageTool format -t="$(cat custom-config/cluster.id)" -r="$(cat custom-config/metadata.version)" \
    -c=/tmp/strimzi.properties -g
fi
rm -f "$directory/__cluster_metadata-0/quorum-state"
exec tini -w -e 143 -- "${java[@]}" kafka.Kafka /tmp/strimzi.properties
