#!/usr/bin/env bash
# The readiness probe of every pod. The operator restarts the next controller as soon as this one is ready, so a controller
# whose volume was empty has to be a voter again by then.
set -e

home=${KAFKA_HOME:-/opt/kafka}
case $(cat /tmp/yakt.state 2>/dev/null) in
  running) exec "$home/yakt_health.sh" /readyz ;;
  migrating) exit 1 ;;
  *) exec "$home/strimzi_kafka_readiness.sh" "$@" ;;
esac
