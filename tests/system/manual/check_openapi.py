"""Whether every route answers as /openapi.json says, also to requests that are wrong: schemathesis asks a new node."""

import argparse
import subprocess
import sys
from pathlib import Path

from write_reference import REPOSITORY, SampleNode

# It does not end.
EXCLUDED = ["--exclude-path", "/v1/watch"]
# What is right by the schema can still be wrong for this node: a state that it has not reached, a broker that exists already.
# So states are fixed, and some routes may answer 400.
CONFIGURATION = """
[parameters]
wait = 0
at = 0
from = 0
to = 0

# `fold` needs this order.
[[operations]]
include-path = "/v1/audit"
parameters = { order = "desc" }

# Their bodies are read leniently: a number can stand for a text, null for an absent field, and some fields are ignored.
[[operations]]
include-name-regex = "^POST /([a-z_]+|v1/topics)$"
checks.negative_data_rejection.enabled = false
checks.positive_data_acceptance.expected-statuses = ["2xx", "400", "404", "409"]

# Some of their parameters exclude or need each other.
[[operations]]
include-path = ["/v1/deltas", "/v1/acls", "/v1/brokers", "/v1/partitions", "/v1/topics"]
checks.positive_data_acceptance.expected-statuses = ["2xx", "400"]

# They only warn of an unknown value.
[[operations]]
include-name-regex = "^GET /[a-z_.]+$"
checks.negative_data_rejection.enabled = false

# Not every text is a time, an action or a principal.
[[operations]]
include-path = ["/v1/time", "/v1/audit", "/v1/diff", "/v1/timeline"]
checks.positive_data_acceptance.expected-statuses = ["2xx", "400"]

# Not every text is a list of node ids or of partitions.
[[operations]]
include-path = ["/v1/brokers/{id}/can-stop", "/v1/controllers/{id}/can-stop", "/v1/brokers/{id}/demote", "/v1/elect"]
checks.positive_data_acceptance.expected-statuses = ["2xx", "400", "404", "409"]

[[operations]]
include-method = ["POST", "PUT", "DELETE"]
checks.positive_data_acceptance.expected-statuses = ["2xx", "400", "404", "409"]
"""
TOOL = REPOSITORY / "target" / "compat" / "schemathesis" / "bin" / "st"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    parser.add_argument("--requests", type=int, default=5, help="random ones for each route")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    node = SampleNode(arguments.yakt, arguments.folder)
    options = ["--seed", str(arguments.seed), "--max-examples", str(arguments.requests), "--request-timeout", "20"]
    options += ["--phases", "examples,coverage,fuzzing", "--continue-on-failure", "--no-color", *EXCLUDED]
    # It reads its configuration from its working directory, and keeps a cache there.
    (arguments.folder / "schemathesis.toml").write_text(CONFIGURATION)
    command = [TOOL, "run", f"http://{node.http}/openapi.json", *options]
    try:
        status = subprocess.run(command, cwd=arguments.folder, check=False).returncode
    finally:
        node.stop(30)
    sys.exit(status)


if __name__ == "__main__":
    main()
