#!/usr/bin/env bash
# The liveness probe of every pod. YAKt has to answer; what it says of the quorum does not matter here.
set -e

home=${KAFKA_HOME:-/opt/kafka}
case $(cat /tmp/yakt.state 2>/dev/null) in
  running) exec "$home/yakt_health.sh" /healthz ;;
  # It waits for the other controllers, for as long as that takes.
  migrating) exit 0 ;;
  *) exec "$home/strimzi_kafka_liveness.sh" "$@" ;;
esac
