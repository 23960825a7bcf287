#!/bin/sh
# archive.sh FOLDER: has Java note down which of Kafka's classes a broker and controller load, and how they lie in memory.
# A process that is given that (lib.sh) starts with half the work. scripts/setup calls this.
set -eu

compat=$(cd "$(dirname "$0")" && pwd)
. "$compat/lib.sh"
folder=$1
rm -rf "$folder"
mkdir -p "$folder/data"
controller=127.0.0.1:$(python3 -m harness.ports)
cat >"$folder/server.properties" <<EOF
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=$controller
controller.listener.names=CONTROLLER
listeners=CONTROLLER://$controller,PLAINTEXT://127.0.0.1:$(python3 -m harness.ports)
log.dirs=$folder/data
log.cleaner.dedupe.buffer.size=10485760
EOF

# No folder of classes may be among them.
CLASSPATH="$target/libs/*"
COMPAT_LOG_LEVEL=info
export COMPAT_LOG_LEVEL
trap 'exit 1' INT TERM
$noting_down kafka.tools.StorageTool format --standalone -t archive -c "$folder/server.properties" >"$folder/format.log"
log=$folder/server.log
$noting_down -XX:ArchiveClassesAtExit="$folder/kafka.jsa" kafka.Kafka "$folder/server.properties" >"$log" 2>&1 &
server=$!
trap 'stop "$server"' EXIT
timeout --foreground 120 sh -c 'until grep -qs "Kafka Server started" "$0"; do sleep 0.1; done' "$log" ||
  { echo "compat: the server for the archive has not started; see $log" >&2; tail -n 20 "$log" >&2; exit 1; }
kill "$server"
wait "$server" || true
rm -r "$folder/data"
[ -f "$folder/kafka.jsa" ]
