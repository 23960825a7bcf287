"""Writes docs/reference/: keys from the source, commands from `yakt --help`, metrics, routes and APIs from a running node."""

import argparse
import difflib
import json
import re
import subprocess
import sys
import urllib.error
from pathlib import Path
from typing import Any

from run_examples import comparable
from source_patterns import (
    REPOSITORY,
    check_metric_names,
    read_actions,
    read_broker_only_apis,
    read_kafka_apis,
    read_security_keys,
    read_supported_keys,
    require_all,
)

from harness import frames, ports
from harness.cluster import free_address
from harness.node import Node

DIFFERENCES_MAX = 40
REFERENCE = REPOSITORY / "docs" / "reference"
NOTE = "<!-- Written by scripts/suites/manual --write-reference. -->"
Json = Any


# Configuration

# Defaults that are not numbers. The source has them as values, not as text.
TEXTS = {
    "process.roles": "controller",
    "controller.listener.names": "CONTROLLER",
    "listeners": "CONTROLLER://127.0.0.1:9093",
    "log.dirs": "yakt-data",
    "controller.quorum.election.timeout.ms": "1000",
    "yakt.http.listeners": "http://127.0.0.1:5012",
    "yakt.log": "warn,yakt=info,kafka.authorizer.logger=info,openraft=error",
    "authorizer.class.name": "",
    "broker.id": "",
    "yakt.log.format": "text",
    "yakt.http.writes": "",
    "remote.log.storage.system.enable": "false",
}
# Numbers and flags without a default. Any other one must have a default in `Settings` or in TEXTS.
UNSET_BY_DEFAULT = {
    "offsets.topic.replication.factor",
    "transaction.state.log.replication.factor",
    "transaction.state.log.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "max.connections.per.ip",
    "max.connection.creation.rate",
}
VARIABLES = [
    "| variable | sets |",
    "| --- | --- |",
    "| `KAFKA_NODE_ID`, `KAFKA_LOG_RETENTION_HOURS`, … | any key of Kafka's, as in Apache's container image: a dot becomes `_`, `_` becomes `__`, `-` becomes `___` |",
    "| `KAFKA_CFG_NODE_ID`, … | the same, as in Bitnami's image; the first form takes precedence |",
    "| `YAKT_HTTP_LISTENERS`, … | YAKt's own keys |",
    "| `CLUSTER_ID` | the same as `--cluster-id`; at a first start also Bitnami's `KAFKA_CLUSTER_ID` and `KAFKA_KRAFT_CLUSTER_ID` |",
    "| `RUST_LOG` | the log level; takes precedence over `yakt.log` |",
    "| `TOKIO_WORKER_THREADS` | the number of threads for the quorum, for logins, and for Kafka's clients; by default one for each two cores, at most 4 |",
    "| `TMPDIR` | where commands keep temporary files |",
    "| `KAFKA_OPTS` | only its `-D` options are read: they name [a JAAS file](security.md#jaas-files) and set the properties in it |",
]
GROUPS = [
    ("The node and its quorum", "process.roles"),
    ("Elections and membership", "controller.quorum.election.timeout.ms"),
    ("Brokers, topics and partitions", "controller.quota.window.num"),
    ("Metadata log and snapshots", "metadata.max.idle.interval.ms"),
    ("ACLs, policies and delegation tokens", "authorizer.class.name"),
    ("Connections", "socket.request.max.bytes"),
    ("YAKt's own keys", "yakt.http.listeners"),
]


def configuration(yakt: Path) -> str:
    run_help = read_help(yakt, "run")
    keys = read_supported_keys(run_help)
    heads = {first: title for title, first in GROUPS}
    listed_keys = [*TEXTS, *UNSET_BY_DEFAULT, *heads]
    require_all(listed_keys, (key.name for key in keys), "TEXTS, UNSET_BY_DEFAULT or GROUPS has unknown keys")
    require_all(
        (key.name for key in keys if key.kind != "text" and key.default is None),
        [*TEXTS, *UNSET_BY_DEFAULT],
        "source_patterns.py finds no default for keys that are neither in TEXTS nor in UNSET_BY_DEFAULT",
    )
    text = [
        "# Configuration keys",
        NOTE,
        "YAKt reads the `controller.properties` of Apache Kafka. `yakt run --help` lists the same keys, and `yakt doctor FILE` checks a file.",
        (
            "Later sources take precedence: file, environment, `--override`. A wrong value or an unknown `yakt.` key stops the start. A Kafka key "
            "that YAKt does not use is named once in the log."
        ),
        "Files are read as Java reads them: write a letter beyond ASCII like `\\u00fc`, and a backslash twice. Values of `yakt.*` keys can also be UTF-8, and their times can have a unit, such as `7d`. [Forms of input](input.md#encodings-of-files) has the encodings of all files.",
    ]
    table: list[str] = []
    for name, kind, field_default, about in keys:
        if name in heads:
            text += ["\n".join(table)] * bool(table)
            table = ["| key | type | default | meaning |", "| --- | --- | --- | --- |"]
            text.append(f"## {heads[name]}")
        default = TEXTS.get(name, field_default or "")
        about = about.replace("|", "\\|")
        table.append(f"| `{name}` | {kind} | {code_of(default)} | {about} |")
    text.append("\n".join(table))
    text += [
        "## TLS and authentication",
        (
            "Write `listener.name.NAME.` in front of a key to set it for one listener, NAME in lower case; for the HTTPS listener, NAME is `https`. "
            "[Secure a cluster](../secure-cluster.md) has complete files."
        ),
    ]
    rows = [f"| `{name}` | {code_of(default)} | {about} |" for name, default, about in read_security_keys(run_help)]
    text.append("\n".join(["| key | default | meaning |", "| --- | --- | --- |", *rows]))
    text += [
        "## Environment variables",
        "\n".join(VARIABLES),
        "Variables can make up the whole configuration. If they describe a controller, they must include all keys that a file needs.",
    ]
    return page(text)


def code_of(value: str) -> str:
    return f"`{value}`" if value else ""


# Commands


def read_help(yakt: Path, *words: str) -> str:
    return subprocess.run([yakt, *words, "--help"], capture_output=True, text=True, check=True, env={"COLUMNS": "120"}).stdout


def commands(yakt: Path) -> str:
    def help_of(*words: str) -> str:
        return read_help(yakt, *words).split("\nA FILE that describes a controller")[0].strip()

    names = re.findall(r"^  ([a-z-]+) ", help_of().split("\nOptions:")[0], re.MULTILINE)
    text = [
        "# Commands",
        NOTE,
        "Options of each command, as `yakt COMMAND --help` prints them. [Security rules](security.md#permissions-of-commands) has the permissions that they need.",
        "HOST:PORT is the address of a controller listener. Instead of addresses, most commands take the properties file of a node.",
    ]
    for name in names:
        lines = "\n".join(f"    {line}".rstrip() for line in help_of(name).splitlines())
        text += [f"## yakt {name}", lines]
    return page(text)


# A node with some content


class SampleNode(Node):
    """A running node without a configuration file."""

    http_seconds = 20

    def __init__(self, yakt: Path, folder: Path):
        folder.mkdir(parents=True)
        http = free_address()
        self.kafka_port = ports.take()
        keys = {
            "listeners": f"CONTROLLER://127.0.0.1:{self.kafka_port}",
            "yakt.http.listeners": f"http://{http}",
            "log.dirs": folder / "data",
        }
        options = [it for key, value in keys.items() for it in ("--override", f"{key}={value}")]
        super().__init__("the node", options, folder / "node.log", http, program=str(yakt))
        self.start(wait=False)
        if not self.wait_ready(60):
            raise SystemExit(f"no node is ready, see {folder}")

    def request(self, method: str, path: str, body: Json = None) -> tuple[int, str]:
        """The status and the text of the response; 0 without a response."""
        try:
            with self.open(path, body, method) as response:
                return response.status, response.read(200_000).decode(errors="replace")
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()
        except OSError:
            return 0, ""


# Metrics that the node of this script lacks, because it has neither an authorizer nor a certificate.
CONDITIONAL_METRICS = [
    "| `yakt_acls` | gauge |  | Number of ACLs; only with an authorizer |",
    "| `yakt_authorizations_total` | counter | answer | Authorization decisions of this node, by result; only with an authorizer |",
    "| `yakt_broker_problems` | gauge | broker, name | 1 for each broker that a problem names, which are its first ten; only while there is one |",
    "| `yakt_certificate_end_seconds` | gauge |  | Earliest expiry of this node's certificates, in seconds since 1970; only with TLS |",
    "| `yakt_peer_round_trip_seconds` | gauge | peer | The round trip to each other controller that has answered recently; not on a single node |",
]


def metrics(node: SampleNode) -> str:
    lines = node.request("GET", "/metrics")[1].splitlines()
    about = dict(it.split(" ", 3)[2:] for it in lines if it.startswith("# HELP"))
    kinds = dict(it.split(" ", 3)[2:] for it in lines if it.startswith("# TYPE"))
    text = [
        "# Metrics",
        NOTE,
        (
            "`/metrics` on every controller. Names that begin with `kafka_` are those of Kafka's controller, so that its dashboards work. "
            "[monitor.md](../monitor.md) says which of them matter, and has the alerts."
        ),
    ]
    head = ["| metric | type | labels | meaning |", "| --- | --- | --- | --- |"]
    rows = [*head]
    # The sample node can have one of these for a while, as when a problem names its broker.
    conditional = {row.split("`")[1] for row in CONDITIONAL_METRICS}
    own = sorted(it for it in kinds if not it.startswith("kafka_") and it not in conditional)
    names = own + sorted(
        it for it in kinds if it.startswith("kafka_") and not re.search(r"_value$|_\d+thpercentile$", it)
    )
    for name in names:
        kind = kinds[name]
        if name == names[len(own)]:
            text += ["## YAKt", "\n".join(rows + CONDITIONAL_METRICS), "## Kafka's controller"]
            text.append(
                "Dashboards for Kafka look for some of these names with `_value` at the end, and for quantiles like `_99thpercentile`. They are there, too."
            )
            rows = [*head]
        samples = [it for it in lines if re.match(rf"{name}(_total|_bucket|_sum|_count|_info)?[{{ ]", it)]
        labels = sorted({label for it in samples for label in re.findall(r'(\w+)="', it)} - {"le"})
        rows.append(f"| `{name}` | {kind} | {', '.join(labels)} | {about.get(name, '')} |")
    text.append("\n".join(rows))
    return page(text)


# Kafka's protocol


def kafka_apis(node: SampleNode) -> str:
    connection = frames.Connection(f"127.0.0.1:{node.kafka_port}")
    response = connection.call(frames.API_VERSIONS, 3, frames.text("manual") + frames.text("1") + frames.TAGS)
    assert response.take("h") == 0, "ApiVersions succeeds"
    # Each has the key, the lowest and the highest version, and an empty list of tags.
    advertised = [response.take("hhhx") for _ in range(response.varint() - 1)]
    head = ["| key | API | versions |", "| --- | --- | --- |"]
    served, redirected = [*head], [*head]
    broker_only = read_broker_only_apis()
    for name, (key, lowest, highest) in zip(read_kafka_apis(), advertised, strict=True):
        versions = lowest if lowest == highest else f"{lowest} to {highest}"
        (redirected if name in broker_only else served).append(f"| {key} | {name} | {versions} |")
    return page(
        [
            "# Kafka APIs",
            NOTE,
            (
                "These tables list the APIs and versions that a controller names in its response to ApiVersions. "
                "With [brokers of Kafka 3.9](../compatibility.md#kafka-39), it accepts some older versions too."
            ),
            "## Served by the controller",
            "Fetch and FetchSnapshot return only the metadata log. A controller has no groups, transactions or log directories to list.",
            "\n".join(served),
            "## Left to the brokers",
            (
                "A controller answers these requests with an error, such as `NOT_LEADER_OR_FOLLOWER` or `NOT_COORDINATOR`. "
                "A client that has [bootstrapped there](clients.md) then turns to the brokers."
            ),
            "\n".join(redirected),
        ]
    )


# HTTP

LINES_MAX = 24
SECONDS_OF_STREAM = 1

PAGES = (
    "A list that has more rows than its `limit` returns `next`, which the next request passes unchanged as `from`, to any controller. A row "
    "that does not change meanwhile is on exactly one page. To get all pages of one state, pass the header `YAKt-Offset` of the first page as "
    "`at` with all further pages. Only then does `skip` work, and `sizes=true` does not."
)
ORIGINAL_ERRORS = [
    "| call | status | reason |",
    "| --- | --- | --- |",
    "| register a broker twice | 400 | The id is taken until the broker is unregistered. |",
    "| change or unregister an unknown broker | 404 | The broker must be registered. |",
    "| set an unknown status of a broker | 400 | Only valid changes are stored. |",
    "| create a partition of an unknown topic | 404 | A partition belongs to a topic. |",
    "| create a partition with unregistered replicas, with an ISR beyond its replicas, or with a leader outside the ISR | 400 | The partition is invalid. |",
    "| register a producer for an unknown broker | 404 | Producer ids belong to a broker. |",
    "| register a producer for a broker that is CLOSED | 403 | Only a registered broker gets producer ids. |",
]
# By the tag of an operation.
SECTIONS = {
    "v1": "## Version 1",
    "monitoring": "## Health and metrics",
    "original": (
        "## Original API\n\nThese routes read and [write single records](../programs.md#the-original-endpoints). Some have two spellings. "
        "New programs should use `/v1` and Kafka's protocol. Each route that takes a broker's `internalUUID` also takes its id.\n\n"
        "A successful write has the field `warning` and the header `YAKt-Warning` if it has ignored an unknown field, if its topic has no partitions "
        "or a gap in their ids, or if its reassignment waits for a broker that was registered over HTTP.\n\n"
        "The following calls fail:\n\n" + "\n".join(ORIGINAL_ERRORS)
    ),
}


def delta_kinds(schemas: Json) -> str:
    """The key and the value of each kind of change in /v1/deltas."""

    def resolve(reference: Json) -> Json:
        return schemas[reference["$ref"].rpartition("/")[2]]

    variants = [resolve(it)["properties"] for it in schemas["DeltaJson"]["oneOf"]]
    deletions = {it["kind"]["const"]: it["value"] for it in variants if it["op"]["const"] == "delete"}
    text = [
        "## Keys and values of deltas",
        "Each change in [`/v1/deltas`](#get-v1deltas) has a `kind`, a `key`, an `op` and a `value`. The first three are strings.",
    ]
    for variant in (it for it in variants if it["op"]["const"] == "set"):
        kind = variant["kind"]["const"]
        deletion = deletions[kind]["description"] if kind in deletions else "This kind is never deleted."
        fields = resolve(variant["value"])["properties"]
        rows = [f"| `{name}` | {it['description']} |" for name, it in fields.items()]
        text += [f"### Kind `{kind}`", f"Key: {variant['key']['description']} {deletion}"]
        text.append("\n".join(["| field of the value | meaning |", "| --- | --- |", *rows]))
    return "\n\n".join(text)


def body_fields(operation: Json) -> list[Json]:
    """The fields of a JSON body, in the form of parameters. Records have examples instead."""
    body = operation.get("requestBody", {}).get("content", {}).get("application/json", {})
    fields = body.get("schema", {}).get("properties", {})
    return [] if "fields" in fields else [it | {"name": name, "in": "body"} for name, it in fields.items()]


def format_leaderless_routes(document: dict[str, Any]) -> str:
    """The reads whose parameter `consistent` turns the confirmation on, and not off."""

    def is_leaderless(operation: dict[str, Any]) -> bool:
        return any(it["name"] == "consistent" and it["description"].startswith("true") for it in operation["parameters"])

    return ", ".join(f"`{path}`" for path, operations in document["paths"].items() if "get" in operations and is_leaderless(operations["get"]))


def meaning(parameter: Json) -> str:
    """The description of a parameter, with its values if it has a fixed set."""
    description: str = parameter.get("description", "")
    values = parameter.get("schema", {}).get("enum", [])
    if all(re.search(rf"\b{re.escape(str(value))}\b", description) for value in values):
        return description
    return f"{description} Values: {', '.join(f'`{value}`' for value in values)}."


def http(node: SampleNode) -> str:
    document = json.loads(node.request("GET", "/openapi.json")[1])
    text = [
        "# HTTP API",
        NOTE,
        (
            "Every controller answers at `yakt.http.listeners`, by default http://127.0.0.1:5012. `/openapi.json` describes the same routes for programs. "
            "[Secure HTTP](../secure-http.md) says who may call them."
        ),
        (
            "- Every response has the headers `YAKt-Offset`, the end offset of the state that it shows, and `YAKt-Time`.\n"
            "- A read shows each change that was acknowledged before it began. A controller that cannot confirm that answers 503, with `Retry-After`. "
            "With `consistent=false` it shows its own state, with a warning.\n"
            f"- These routes describe one controller, so they need no leader unless they have `consistent=true`: {format_leaderless_routes(document)}.\n"
            "- In `/v1`, an unknown parameter or value gets 400. The other routes name it in the header `YAKt-Warning`. The parameter `_` is ignored.\n"
            '- An error is `{"error": "…"}`. 503: nothing was written. 504: the change may have been written; `outcome` says if it was.'
        ),
    ]
    actions = ", ".join(f"`{name}`" for name in read_actions())
    text.append(f"The values of `action` are {actions}. The part before the dot selects all of its kind.")
    text += ["## Pages", PAGES]
    calls = Calls(node)
    tags = []
    routes = [(next(iter(operations.values()))["tags"][0], path, operations) for path, operations in document["paths"].items()]
    for tag, path, operations in sorted(routes, key=lambda it: (list(SECTIONS).index(it[0]), it[1])):
        if tag not in tags:
            tags.append(tag)
            text.append(SECTIONS[tag])
        for method, operation in sorted(operations.items()):
            text.append(f"### {method.upper()} {path}")
            text.append(operation["summary"])
            if needs := operation.get("description"):
                text.append(needs)
            own = [it for it in operation["parameters"] if it["name"] != "consistent"] + body_fields(operation)
            if own:
                rows = [f"| `{it['name']}` | {it['in']} | {meaning(it)} |" for it in own]
                text.append("\n".join(["| parameter | in | meaning |", "| --- | --- | --- |", *rows]))
            if shown := calls.example(method.upper(), path, operation):
                text.append(shown)
    return page([*text, delta_kinds(document["components"]["schemas"])])


class Calls:
    """An example of a call for each route, with what came of it."""

    def __init__(self, node: SampleNode):
        self.node = node
        register = {
            "brokerId": 1,
            "brokerHost": "127.0.0.1",
            "brokerPort": str(node.kafka_port),
            "securityProtocol": "PLAINTEXT",
            "rackId": "",
        }
        self.register = record("RegisterBrokerRecord", register)
        self.broker = json.loads(node.request("POST", "/register_broker", self.register)[1])["internalUUID"]
        node.request("POST", "/register_broker", record("RegisterBrokerRecord", register | {"brokerId": 2}))
        topic = json.loads(node.request("POST", "/create_topic", record("TopicRecord", {"name": "orders"}))[1])
        self.topic = topic["topicUUID"]
        self.partition = {"partitionId": 0, "topicUUID": self.topic, "replicas": [1], "ISR": [1], "leader": 1}
        node.request("POST", "/create_partition", record("PartitionRecord", self.partition))
        node.request("POST", "/v1/snapshots")

    def example(self, method: str, path: str, operation: Json) -> str:
        if path in ("/v1/watch", "/openapi.json", "/metrics", "/v1/snapshots/{id}"):
            return ""
        # These need an operation in progress.
        if (method, path) == ("POST", "/v1/moves") or (method == "DELETE" and path.startswith("/v1/")):
            return ""
        # policy.md has these examples.
        if method == "PUT":
            return ""
        return self.call(method, path, *self.arguments(method, path, operation))

    def call(self, method: str, path: str, body: Json, query: str) -> str:
        url = path.replace("{name}", "orders").replace("/brokers/{id}/", "/brokers/2/") + query
        url = url.replace("/controllers/{id}/", "/controllers/3000/")
        status, answer = self.node.request(method, url, body)
        answer = answer.replace(str(self.node.kafka_port), "9093")
        option = "" if method == "GET" else f"-X {method} "
        data = "" if body is None else f" -d '{json.dumps(body)}'".replace(str(self.node.kafka_port), "9093")
        try:
            found = json.loads(answer)
            if path.endswith("_mgmt"):
                # Its keys end with ids, which differ each time.
                found = dict(
                    sorted(found.items(), key=lambda it: (it[1]["name"], str(it[1]["fields"].get("brokerId"))))
                )
            lines = json.dumps(found, indent=2).splitlines()
        except ValueError:
            lines = answer.splitlines()
        if len(lines) > LINES_MAX:
            lines = [*lines[:LINES_MAX], "…"]
        if not 200 <= status < 300:
            raise SystemExit(f"the example {method} {url} fails with {status}: {answer}")
        command = f"$ curl -s {option}'http://127.0.0.1:5012{url}'{data}"
        example = "\n".join(f"    {it}" for it in [command, *lines])
        if path == "/create_topic":
            # No example leaves a topic without partitions.
            fields = self.partition | {"topicUUID": json.loads(answer)["topicUUID"]}
            example += "\n" + self.call(method, "/create_partition", record("PartitionRecord", fields), "")
        return example

    def arguments(self, method: str, path: str, operation: Json) -> tuple[Json, str]:
        """The body and the query of a call that succeeds."""
        change = {"brokerId": self.broker, "brokerHost": "127.0.0.1", "brokerPort": "9093", "brokerStatus": "FENCED"}
        bodies = {
            "/register_broker": self.register | {"fields": self.register["fields"] | {"brokerId": 3}},
            "/register": self.register | {"fields": self.register["fields"] | {"brokerId": 4}},
            "/get_broker_by_id": {"internalUUID": self.broker},
            "/create_topic": record("TopicRecord", {"name": "payments"}),
            "/get_topic_by_name": {"topic_name": "orders"},
            "/create_partition": record("PartitionRecord", self.partition | {"partitionId": 1}),
            "/add_replica": record("PartitionRecord", {"partitionId": 0, "topicUUID": self.topic, "addingReplicas": 2}),
            "/alter_partition": record(
                "PartitionRecord", {"partitionId": 0, "topicUUID": self.topic, "partitionEpoch": 1, "ISR": [1, 2]}
            ),
            "/remove_replica": record(
                "PartitionRecord", {"partitionId": 0, "topicUUID": self.topic, "removingReplicas": [2]}
            ),
            "/record_producer": record("ProducerIdsRecord", {"brokerId": self.broker}),
            "/register_producer": record("ProducerIdsRecord", {"brokerId": self.broker}),
            "/register_broker_change": record("RegistrationChangeBrokerRecord", change),
            "/broker_mgmt": {"offset": 0},
            "/client_mgmt": {"offset": 0},
            "/v1/plan": {"api": "DeleteTopics", "request": {"topics": [{"name": "orders"}]}},
        }
        queries = {
            "/unregister_broker": f"?brokerId={self.broker}",
            "/v1/audit": "?action=topic.create&limit=1",
            "/v1/brokers/{id}/decommission": "?dry_run=true",
            "/v1/brokers/{id}/demote": "?dry_run=true" if method == "POST" else "",
            "/v1/rebalance": "?dry_run=true",
            "/v1/replication-factor": "?factor=2&topics=orders&dry_run=true",
            "/v1/deltas": "?after=0",
            "/v1/diff": "?from=0",
            "/v1/timeline": "?from=0&slots=1",
        }
        body = bodies.get(path) if method != "GET" else None
        example = operation.get("requestBody", {}).get("content", {}).get("application/json", {}).get("example")
        return (body if body is not None else example), queries.get(path, "")


def record(name: str, fields: Json) -> Json:
    return {"type": "metadata", "name": name, "fields": fields}


def comparables(text: str) -> list[str]:
    return [comparable(it) for it in text.splitlines()]


def page(parts: list[str]) -> str:
    return "\n\n".join(parts) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    parser.add_argument("--write", action="store_true")
    arguments = parser.parse_args()
    node = SampleNode(arguments.yakt, arguments.folder)
    try:
        pages = {
            "http": http(node),
            "metrics": metrics(node),
            "kafka-apis": kafka_apis(node),
            "commands": commands(arguments.yakt),
            "configuration": configuration(arguments.yakt),
        }
    finally:
        node.stop(30)
    check_metric_names(pages["metrics"])
    failures = []
    for name, text in pages.items():
        file = REFERENCE / f"{name}.md"
        old = file.read_text() if file.exists() else ""
        if comparables(old) != comparables(text):
            if arguments.write:
                file.write_text(text)
            else:
                (arguments.folder / file.name).write_text(text)
                lines = difflib.unified_diff(comparables(old), comparables(text), file.name, "now", lineterm="", n=0)
                failures.append(
                    "\n".join([*list(lines)[:DIFFERENCES_MAX], "to correct it: scripts/suites/manual --write-reference"])
                )
    print("\n".join(failures))
    print(f"{len(pages) - len(failures)} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
