#!/usr/bin/env bash
# The start of every pod: YAKt where the pod is a controller alone, else Strimzi's own script.
set -e

home=${KAFKA_HOME:-/opt/kafka}
yakt=${YAKT_HOME:-/opt/yakt}/yakt
given=$home/custom-config
# A key that occurs twice has its last value, as in Kafka.
key() { sed -n "s/^$1=//p" "$given/server.config" | tail -n 1; }

# For the probes: "migrating" or "running". Without this file they are Strimzi's. /tmp outlasts a restart of the container.
state=/tmp/yakt.state
rm -f $state

if [ "$(key 'process\.roles')" != controller ]; then
  exec "$home/strimzi_kafka_run.sh" "$@"
fi

cp "$given/server.config" /tmp/strimzi.properties
# Strimzi leaves this key out if the Kafka resource has no authorization, and its users cannot set it. The empty value
# passes that choice on, since YAKt would otherwise refuse admin requests while old ACLs are stored.
[ -n "$(key 'authorizer\.class\.name')" ] || printf '\nauthorizer.class.name=\n' >>/tmp/strimzi.properties
cluster_id=$(cat "$given/cluster.id")

# It ends when all controllers have been restarted with this variable, or at once if this one is migrated already.
if [ -n "$MIGRATE_CONTROLLERS_TO" ]; then
  echo migrating >$state
  # This is the first process of the container: without a handler it would ignore SIGTERM. Its end ends all others.
  trap 'exit 143' TERM
  "$yakt" migrate-in-place /tmp/strimzi.properties --to "$MIGRATE_CONTROLLERS_TO" --cluster-id="$cluster_id" &
  status=0
  wait $! || status=$?
  # With status 2 the migration to Kafka is given up because of marked partitions, which only a YAKt leader can end.
  if [ $status != 0 ] && [ $status != 2 ]; then
    exit $status
  elif [ $status = 0 ] && [ "$MIGRATE_CONTROLLERS_TO" = kafka ]; then
    rm $state
    exec "$home/strimzi_kafka_run.sh" "$@"
  fi
fi

# The probes ask at the first one; Prometheus scrapes port 9404 of pods with metrics.
monitoring=http://127.0.0.1:5013
if [ "$KAFKA_JMX_EXPORTER_ENABLED" = true ] || [ -n "$(key 'prometheus\.metrics\.reporter\.listener')" ]; then
  monitoring=$monitoring,http://0.0.0.0:9404
fi

# An empty directory is formatted with this cluster id and this release.
echo running >$state
exec tini -w -e 143 -- "$yakt" run /tmp/strimzi.properties \
  --cluster-id="$cluster_id" --release-version="$(cat "$given/metadata.version")" \
  --override "yakt.http.metrics.listeners=$monitoring"
