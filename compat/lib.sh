# The paths and the Java command of the cases, and the stages of a subject, whose cluster is in subject.py. Sourced by
# compat/run and archive.sh; plain sh.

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

subject_process=""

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

# start_subject NAME: a new cluster in the stage empty. Its data, logs and properties files are in $RUN.
start_subject() {
  export SUBJECT="$1" RUN="$target/run/$1"
  rm -rf "$RUN"
  mkdir -p "$RUN"
  mkfifo "$RUN/stages" "$RUN/variables"
  python3 "$compat/subject.py" <"$RUN/stages" >"$RUN/variables" 2>"$RUN/subject.log" &
  subject_process=$!
  # Also open for reading, so that a write causes no SIGPIPE if subject.py has ended.
  exec 3<>"$RUN/stages" 4<"$RUN/variables"
  enter_stage empty
}

# enter_stage STAGE: returns when the cluster is in this stage, and exports the variables that subject.py describes.
enter_stage() {
  echo "$1" >&3
  if ! read -r variables <&4; then
    echo "compat: $SUBJECT has not reached the stage $1; see $RUN" >&2
    tail -n 20 "$RUN"/*.log >&2
    return 1
  fi
  eval "export $variables"
}

stop_subject() {
  [ -z "$subject_process" ] || stop "$subject_process"
  subject_process=""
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
