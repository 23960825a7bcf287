# What the scripts in scripts/suites share. They source this file in the root of the repository.
. tests/system/harness/env.sh

# use_binary debug|release: exports $YAKT. If the caller has not set it, this tree is built.
use_binary() {
  if [ -z "${YAKT:-}" ]; then
    case $1 in
      debug) scripts/build-debug ;;
      release) cargo build --quiet --locked --release ;;
    esac
    YAKT=$PWD/target/$1/yakt
  fi
  export YAKT
}

# Exports what harness.stock needs to run Apache Kafka, except $RUN and $SUBJECT.
use_stock_kafka() {
  export COMPAT="$PWD/compat" PYTHON="$PWD/target/compat/venv/bin/python"
  export CLASSPATH="$PWD/target/compat/libs/*:$PWD/target/compat/classes"
  JAVA="java @$COMPAT/java.options -Dlog4j2.configurationFile=$COMPAT/log4j2.properties"
  export JAVA="$JAVA -XX:SharedArchiveFile=$PWD/target/compat/archive/kafka.jsa"
}

# use_empty_run_folder FOLDER: exports it as $RUN, for the data and the logs of the servers.
use_empty_run_folder() {
  export RUN="$PWD/target/$1"
  rm -rf "$RUN"
  mkdir -p "$RUN"
}

# use_shim FOLDER: builds the library of harness.shim there, and exports its path as $SHIM.
use_shim() {
  export SHIM="$PWD/target/$1/shim.so"
  mkdir -p "target/$1"
  cc -shared -fPIC -O2 -Wall -Wextra -Werror -o "$SHIM" tests/system/harness/shim.c -ldl
}
