# A file with both roles is split: a stock broker boots from its half, and one that keeps the controller's id is named.
# subjects: yakt
# stages: offline
# seconds: 240
cd "$RUN"
controller=127.0.0.1:$(python3 -m harness.ports)
broker=127.0.0.1:$(python3 -m harness.ports)
second=127.0.0.1:$(python3 -m harness.ports)
cat >server.properties <<END
# One machine of the shop's.
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@$controller
listeners=PLAINTEXT://$broker,\\
  CONTROLLER://$controller
advertised.listeners=PLAINTEXT://$broker,CONTROLLER://$controller
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
# Three copies need three brokers.
offsets.topic.replication.factor=1
log.dirs=$RUN/data
END
# A broker that cannot start does not end when it is asked to, either.
trap 'kill -9 $processes 2>/dev/null' EXIT

# up WHAT COMMAND...: waits until the command succeeds.
up() {
  what=$1
  shift
  for _ in $(seq 1 1200); do
    "$@" >/dev/null 2>&1 && return
    sleep 0.1
  done
  echo "$what does not come"
  exit 1
}

"$YAKT" run server.properties 2>&1
"$YAKT" split server.properties | head -n 1
"$YAKT" run server-controller.properties --override yakt.http.listeners= >yakt.out 2>yakt.log &
processes=$!
up "YAKt" grep -q 'is up' yakt.out
id=$(sed -n 's/.* of cluster \(.*\) is up.*/\1/p' yakt.out)
$JAVA kafka.tools.StorageTool format -t "$id" -c server-broker.properties --no-initial-controllers >format.log 2>&1

# Its owner might have left the id as it was.
cp -r data data-1
sed -i 's/^node.id=.*/node.id=1/; s/^directory.id=.*/directory.id=JEXY6aqzQY-32P5TStzaFg/' data-1/meta.properties
sed "s/^node.id=.*/node.id=1/; s|$broker|$second|; s|^log.dirs=.*|log.dirs=$RUN/data-1|" server-broker.properties >same-id.properties

$JAVA -Xmx256m kafka.Kafka server-broker.properties >broker.log 2>&1 &
processes="$processes $!"
$JAVA -Xmx256m kafka.Kafka same-id.properties >same-id.log 2>&1 &
same_id=$!
processes="$processes $same_id"
up "the broker" sh -c "kcat -L -b $broker -m 5 | grep -q 'broker 101 at'"
kcat -L -b "$broker" -m 10 | grep ' broker 101 at'
up "the refusal" grep -q 'is refused' yakt.log
sed -n 's/.*\(Broker id 1 .*\)/\1/p' yakt.log | head -n 1
kill -0 "$same_id" && echo "It has not ended itself."
