# Starting and stopping what the cases talk to. Sourced by compat/run; plain sh.
#
# A subject is a controller with node id 3000 and, from a certain stage on, one broker with id 1:
#   yakt   a YAKt node; its broker is harness.frames, which says that it can be reached where YAKt
#          listens, so that a client that follows it comes back to YAKt
#   kafka  an Apache Kafka controller; its broker is an Apache Kafka broker
#   mixed  a YAKt node; its broker is an Apache Kafka broker
# The cases find them by these variables:
#   CONTROLLER  host:port of the controller listener
#   BOOTSTRAP   host:port where clients begin: the broker's listener; with yakt the same as CONTROLLER
#   BROKER      host:port of Apache's broker 1, where there is one
#   SASL        host:port of the SASL listener of Apache's broker 2, where there is one
#   HTTP        host:port of YAKt's HTTP listener
#   RUN         directory of this run: data, logs and properties files

compat=$(cd "$(dirname "$0")" && pwd)
repository=$(cd "$compat/.." && pwd)
. "$repository/tests/system/harness/env.sh"
target=$repository/target/compat
export CLASSPATH="$target/libs/*:$target/classes"
python="$target/venv/bin/python"
java="java @$compat/java.options -Dlog4j2.configurationFile=$compat/log4j2.properties"
# Half the work of a start is to load classes, unless they lie ready (archive.sh).
noting_down=$java
java="$java -XX:SharedArchiveFile=$target/archive/kafka.jsa"
export JAVA="$java" PYTHON="$python" COMPAT="$compat" BIN="$target/bin"

processes=""

# ACLs and tokens can be administered, and anonymous clients may do everything.
secured="authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:admin
delegation.token.secret.key=secret-of-compat"

free_port() {
  python3 -m harness.ports
}

# spawn NAME COMMAND...: runs it in the background, its output in $RUN/NAME.log; its pid is in $spawned.
spawn() {
  name=$1
  shift
  "$@" >"$RUN/$name.log" 2>&1 </dev/null &
  spawned=$!
  processes="$processes $spawned"
}

# stop PID: asks the process to end and waits for it; after ten seconds it is ended.
stop() {
  kill "$1" 2>/dev/null || return 0
  waited=0
  while kill -0 "$1" 2>/dev/null && [ "$waited" -lt 100 ]; do
    sleep 0.1
    waited=$((waited + 1))
  done
  kill -9 "$1" 2>/dev/null || true
  wait "$1" 2>/dev/null || true
}

stop_all() {
  for process in $processes; do
    stop "$process"
  done
  processes=""
}

# wait_for SECONDS WHAT COMMAND...: until the command succeeds.
wait_for() {
  tries=$(($1 * 10))
  what=$2
  shift 2
  while ! "$@" >/dev/null 2>&1; do
    tries=$((tries - 1))
    if [ "$tries" -le 0 ]; then
      echo "compat: $what does not come up; see $RUN" >&2
      tail -n 20 "$RUN"/*.log >&2
      return 1
    fi
    sleep 0.1
  done
}

# start_subject NAME: the controller alone, with a new cluster.
start_subject() {
  SUBJECT=$1
  RUN=$target/run/$SUBJECT
  rm -rf "$RUN"
  mkdir -p "$RUN"
  controller_port=$(free_port)
  CONTROLLER=127.0.0.1:$controller_port
  CONFIG=$RUN/controller.properties
  DATA=$RUN/controller
  cat >"$CONFIG" <<EOF
process.roles=controller
node.id=3000
controller.quorum.bootstrap.servers=$CONTROLLER
controller.listener.names=CONTROLLER
listeners=CONTROLLER://$CONTROLLER
log.dirs=$DATA
# Who waits until brokers have come further (harness.propagation) waits for the next record that says nothing.
metadata.max.idle.interval.ms=100
# Five minutes from the start, in the middle of some case, it would elect what the case is about to elect.
auto.leader.rebalance.enable=false
# A loaded machine keeps a broker from speaking for seconds, and nobody would give it back what it led.
broker.session.timeout.ms=30000
# As the brokers have it: what a case looks for in vain stays missing.
auto.create.topics.enable=false
$secured
EOF
  BROKER=""
  SASL=""
  CLUSTER_ID=compat-$(date +%s)
  "start_$SUBJECT"
  export SUBJECT RUN CONTROLLER BOOTSTRAP BROKER SASL HTTP CONFIG DATA CLUSTER_ID
  wait_for 120 "$SUBJECT's controller" python3 -m harness.frames cluster-id --controller "$CONTROLLER"
}

start_yakt() {
  BOOTSTRAP=$CONTROLLER
  HTTP=127.0.0.1:$(free_port)
  echo "yakt.http.listeners=http://$HTTP" >>"$CONFIG"
  # On the levels that Apache's controller begins on by itself.
  "$YAKT" format -t "$CLUSTER_ID" -c "$CONFIG" --standalone --release-version 4.4 >"$RUN/format.log"
  spawn controller "$YAKT" run "$CONFIG"
  controller_process=$spawned
}

start_mixed() {
  start_yakt
}

start_kafka() {
  HTTP=""
  # For the case dump-log, which reads a snapshot.
  echo "metadata.log.max.record.bytes.between.snapshots=1000" >>"$CONFIG"
  $java kafka.tools.StorageTool format -t "$CLUSTER_ID" -c "$CONFIG" --standalone >"$RUN/format.log"
  spawn controller $java -Xmx256m kafka.Kafka "$CONFIG"
  controller_process=$spawned
}

# start_broker: broker 1, unfenced when this returns.
start_broker() {
  "start_broker_of_$SUBJECT"
}

start_broker_of_yakt() {
  spawn broker python3 -m harness.frames broker --controller "$CONTROLLER" --id 1 --advertise "$CONTROLLER"
  wait_for 120 "the broker of frames.py" grep -q unfenced "$RUN/broker.log"
}

start_broker_of_mixed() {
  start_broker_of_kafka
}

start_broker_of_kafka() {
  BROKER=127.0.0.1:$(free_port)
  BOOTSTRAP=$BROKER
  spawn_apache_broker 1 "PLAINTEXT://$BROKER" "$RUN/broker"
  await_apache_broker 1
}

# start_second_broker: broker 2, Apache's, with a SASL listener and two log directories.
start_second_broker() {
  SASL=127.0.0.1:$(free_port)
  spawn_apache_broker 2 "PLAINTEXT://127.0.0.1:$(free_port),SASL://$SASL" "$RUN/broker2,$RUN/broker2-more"
  await_apache_broker 2
}

# spawn_apache_broker ID LISTENERS LOG_DIRS
spawn_apache_broker() {
  properties=$RUN/broker$1.properties
  login=org.apache.kafka.common.security
  cat >"$properties" <<EOF
process.roles=broker
node.id=$1
controller.quorum.bootstrap.servers=$CONTROLLER
controller.listener.names=CONTROLLER
listeners=$2
log.dirs=$3
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.sasl.plain.sasl.jaas.config=$login.plain.PlainLoginModule required user_admin="admin" user_alice="alice";
listener.name.sasl.scram-sha-256.sasl.jaas.config=$login.scram.ScramLoginModule required;
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
auto.create.topics.enable=false
log.cleaner.dedupe.buffer.size=10485760
group.initial.rebalance.delay.ms=0
$secured
EOF
  $java kafka.tools.StorageTool format -t "$CLUSTER_ID" -c "$properties" >>"$RUN/format.log"
  spawn "broker$1" $java -Xmx256m kafka.Kafka "$properties"
}

# await_apache_broker ID: it answers before it is unfenced; then it is in the list.
await_apache_broker() {
  wait_for 240 "Apache's broker $1" sh -c "kcat -L -b $BROKER -m 5 | grep -q 'broker $1 at'"
}

# place_broker: YAKt's broker 1 is registered over HTTP, without an address: replicas can be placed on
# it, but nobody can connect to it.
place_broker() {
  placed=$(python3 "$compat/request.py" POST "http://$HTTP/register_broker" \
    '{"type": "metadata", "name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}') &&
    echo "$placed" | grep -q internalUUID
}

unplace_broker() {
  python3 "$compat/request.py" DELETE "http://$HTTP/unregister_broker" \
    "{\"brokerId\": \"$(echo "$placed" | sed -E 's/.*"internalUUID": *"([^"]+)".*/\1/')\"}" >/dev/null
}
