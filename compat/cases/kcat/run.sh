# kcat lists brokers and topics.
# subjects: kafka yakt mixed
# stages: live
"$PYTHON" - <<'PYTHON'
import os
from harness.frames import Connection, create_topic
print("created:", create_topic(Connection(os.environ["CONTROLLER"]), "kcat", [1]))
PYTHON
"$PYTHON" -m harness.propagation
kcat -L -b "$BOOTSTRAP" -t kcat
kcat -L -b "$BOOTSTRAP" -t missing
kcat -J -L -b "$BOOTSTRAP" -t kcat | python3 -c '
import json, sys
found = json.load(sys.stdin)
print([broker["id"] for broker in found["brokers"]], found["topics"])'
