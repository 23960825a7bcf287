"""Writes docs/reference/: keys from the source, commands from `yakt --help`, metrics, routes and APIs from a running node."""

import argparse
import difflib
import json
import re
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any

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


def codes_of(values: Iterable[str]) -> str:
    return ", ".join(f"`{it}`" for it in values)


# Commands


def read_help(yakt: Path, *words: str) -> str:
    return subprocess.run([yakt, *words, "--help"], capture_output=True, text=True, check=True, env={"COLUMNS": "120"}).stdout


def commands(yakt: Path) -> str:
    text = [
        "# Commands",
        NOTE,
        (
            "This page lists the commands of `yakt`. **`yakt COMMAND --help` describes all options of a command**, and the Debian package "
            "installs the same texts as manual pages, such as `man yakt-status`. [Forms of input](input.md) has the forms of addresses and times, "
            "and [Security rules](security.md#permissions-of-commands) has the permissions that the commands need."
        ),
    ]
    overview = read_help(yakt).split("\nOptions:")[0]
    groups = re.findall(r"^(\w.*):\n((?:  .*\n)+)", overview, re.MULTILINE)
    assert groups, "yakt --help lists its commands in groups"
    for title, lines in groups:
        rows = [f"| `{name}` | {about}. |" for name, about in (it.split(maxsplit=1) for it in lines.splitlines())]
        text += [f"## {title}", "\n".join(["| command | purpose |", "| --- | --- |", *rows])]
    return page(text)


# A running node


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

    def read_text(self, path: str) -> str:
        with self.open(path, None, "GET") as response:
            return response.read().decode()


# Metrics that the node of this script lacks, because it has neither an authorizer nor a certificate.
CONDITIONAL_METRICS = [
    "| `yakt_acls` | gauge |  | Number of ACLs; only with an authorizer |",
    "| `yakt_authorizations_total` | counter | answer | Authorization decisions of this node, by result; only with an authorizer |",
    "| `yakt_broker_problems` | gauge | broker, name | 1 for each broker that a problem names, which are its first ten; only while there is one |",
    "| `yakt_certificate_end_seconds` | gauge |  | Earliest expiry of this node's certificates, in seconds since 1970; only with TLS |",
    "| `yakt_peer_round_trip_seconds` | gauge | peer | The round trip to each other controller that has answered recently; not on a single node |",
]
# The leader has these while a quota limits the partitions that a client creates.
QUOTA_METRICS = ["kafka_server_controllermutation_tokens", "kafka_server_controllermutation_throttle_time"]


# The domain and the group of a metric of Kafka's, such as kafka_server_raft_metrics_.
KAFKA_PREFIX = re.compile(r"kafka_[a-z]+_(?:(?:[a-z]+_)+?metrics|[a-z]+)_")


def kafka_metrics_table(names: Iterable[str]) -> str:
    """A row for each prefix. Two spellings of a prefix share a row."""
    endings: dict[str, list[str]] = defaultdict(list)
    for name in sorted(it for it in names if not re.search(r"_value$|_\d+thpercentile$", it)):
        prefix = KAFKA_PREFIX.match(name)
        assert prefix, f"{name} has a domain and a group"
        endings[prefix[0]].append(name[prefix.end() :])
    spellings: dict[tuple[str, str], list[str]] = defaultdict(list)
    for spelling, group in endings.items():
        spellings[spelling.replace("_", ""), codes_of(group)].append(spelling)
    rows = [f"| {codes_of(prefixes)} | {group} |" for (_, group), prefixes in spellings.items()]
    return "\n".join(["| the name begins with | and ends with |", "| --- | --- |", *rows])


def metrics(node: SampleNode) -> str:
    # The state of each broker is a metric only while one is registered.
    fields = {"brokerId": 1, "brokerHost": "127.0.0.1", "brokerPort": node.kafka_port}
    node.open("/register_broker", {"name": "RegisterBrokerRecord", "fields": fields}, "POST").close()
    # The metrics of an API exist after its first request.
    kafka_apis(node)
    lines = node.read_text("/metrics").splitlines()
    about = dict(it.split(" ", 3)[2:] for it in lines if it.startswith("# HELP"))
    kinds = dict(it.split(" ", 3)[2:] for it in lines if it.startswith("# TYPE"))
    rows = ["| metric | type | labels | meaning |", "| --- | --- | --- | --- |"]
    # The sample node can have one of these for a while, as when a problem names its broker.
    conditional = {row.split("`")[1] for row in CONDITIONAL_METRICS}
    for name in sorted(it for it in kinds if not it.startswith("kafka_") and it not in conditional):
        samples = [it for it in lines if re.match(rf"{name}(_total|_bucket|_sum|_count|_info)?[{{ ]", it)]
        labels = sorted({label for it in samples for label in re.findall(r'(\w+)="', it)} - {"le"})
        rows.append(f"| `{name}` | {kinds[name]} | {', '.join(labels)} | {about.get(name, '')} |")
    return page(
        [
            "# Metrics",
            NOTE,
            "Every controller serves these metrics at `/metrics`. [Monitor the cluster](../monitor.md) shows how to set up Prometheus and the alerts.",
            "## YAKt",
            "\n".join(rows + CONDITIONAL_METRICS),
            "## Kafka's controller",
            (
                "These metrics have the names that the JMX exporter gives those of Kafka's controller, so that its dashboards work. "
                "**`/metrics` has the type, the labels and the meaning of each.** Some also exist with `_value` at the end, and quantiles "
                "also with an ending like `_99thpercentile`."
            ),
            kafka_metrics_table(it for it in {*kinds, *QUOTA_METRICS} if it.startswith("kafka_")),
        ]
    )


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

PERMISSION_PREFIX = "Required permission if authorizer.class.name is set: "
PERMISSION_OF_CHANGES = "that of the list of each object"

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
        "## Original API\n\nThese routes read and [write single records](../programs.md#the-original-endpoints). "
        "New programs should use `/v1` and Kafka's protocol. Each route that takes a broker's `internalUUID` also takes its id.\n\n"
        "A successful write has the field `warning` and the header `YAKt-Warning` if it has ignored an unknown field of a record, if its topic has no partitions "
        "or a gap in their ids, or if its reassignment waits for a broker that was registered over HTTP. These routes have no dry run, "
        "and refuse a request for one."
    ),
}


def delta_kinds(schemas: Json) -> list[str]:
    """The key and the value of each kind of change in /v1/deltas."""

    def schema_name(reference: Json) -> str:
        return reference["$ref"].rpartition("/")[2]

    variants = [schemas[schema_name(it)]["properties"] for it in schemas["DeltaJson"]["oneOf"]]
    deletions = {it["kind"]["const"]: it["value"] for it in variants if it["op"]["const"] == "delete"}
    rows = ["| kind | key | deletion | schema of the value |", "| --- | --- | --- | --- |"]
    for variant in (it for it in variants if it["op"]["const"] == "set"):
        kind = variant["kind"]["const"]
        deletion = deletions[kind]["description"] if kind in deletions else "This kind is never deleted."
        rows.append(f"| `{kind}` | {variant['key']['description']} | {deletion} | `{schema_name(variant['value'])}` |")
    return [
        "## Keys and values of deltas",
        (
            "Each change in `/v1/deltas` has a `kind`, a `key`, an `op` and a `value`. The first three are strings. "
            "`/openapi.json` describes the fields of each value, under `components.schemas`."
        ),
        "\n".join(rows),
    ]


def format_leaderless_routes(document: dict[str, Any]) -> str:
    """The reads whose parameter `consistent` turns the confirmation on, and not off."""

    def is_leaderless(operation: dict[str, Any]) -> bool:
        return any(it["name"] == "consistent" and it["description"].startswith("true") for it in operation["parameters"])

    return ", ".join(f"`{path}`" for path, operations in document["paths"].items() if "get" in operations and is_leaderless(operations["get"]))


def format_permission(operation: Json) -> str:
    permission: str = operation.get("description", "").removeprefix(PERMISSION_PREFIX).removesuffix(".")
    return "[that of each object](changes.md#what-a-user-sees)" if permission.startswith(PERMISSION_OF_CHANGES) else permission or "none"


def routes_table(document: dict[str, Any], tag: str) -> str:
    """A row for each route. Two spellings of a route share a row."""
    spellings: dict[tuple[str, str], list[str]] = defaultdict(list)
    for path, operations in sorted(document["paths"].items()):
        for method, operation in sorted(operations.items()):
            if operation["tags"][0] == tag:
                spellings[method, operation["summary"]].append(path)
    rows = ["| route | purpose | parameters | permission |", "| --- | --- | --- | --- |"]
    for (method, summary), paths in spellings.items():
        operation = document["paths"][paths[0]][method]
        names = [it["name"] for it in operation["parameters"] if it["in"] == "query" and it["name"] != "consistent"]
        routes = codes_of(f"{method.upper()} {it}" for it in paths)
        rows.append(f"| {routes} | {summary} | {codes_of(names)} | {format_permission(operation)} |")
    return "\n".join(rows)


def http(node: SampleNode) -> str:
    document = json.loads(node.read_text("/openapi.json"))
    text = [
        "# HTTP API",
        NOTE,
        (
            "Every controller answers at `yakt.http.listeners`, by default http://127.0.0.1:5012. This page lists the routes, with the parameters of "
            "their queries, and the permissions that they need if `authorizer.class.name` is set. [Secure HTTP](../secure-http.md) shows how to log in."
        ),
        "**`/openapi.json` describes each parameter, the body of each request, and the fields of each response.** This command prints the description of one route:",
        """    curl -s http://127.0.0.1:5012/openapi.json | jq '.paths["/v1/topics"].get'""",
        "These rules apply to all routes:",
        (
            "- Every response has the headers `YAKt-Offset`, the end offset of the state that it shows, and `YAKt-Time`.\n"
            "- A read shows each change that was acknowledged before it began. A controller that cannot confirm that answers 503, with `Retry-After`. "
            "With `consistent=false` it shows its own state, with a warning.\n"
            f"- These routes describe one controller, so they need no leader unless they have `consistent=true`: {format_leaderless_routes(document)}.\n"
            "- In `/v1`, an unknown parameter or value gets 400. The other routes name it in the header `YAKt-Warning`. The parameter `_` is ignored.\n"
            '- An error is `{"error": "…"}`. 503: nothing was written. 504: the change may have been written; `outcome` says if it was.'
        ),
    ]
    text.append(f"The values of `action` are {codes_of(read_actions())}. The part before the dot selects all of its kind.")
    text += ["## Pages", PAGES]
    require_all((it["tags"][0] for path in document["paths"].values() for it in path.values()), SECTIONS, "SECTIONS lacks tags")
    for tag, introduction in SECTIONS.items():
        text += [introduction, routes_table(document, tag)]
    return page([*text, "### Errors of the original API", "\n".join(ORIGINAL_ERRORS), *delta_kinds(document["components"]["schemas"])])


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
        if old != text:
            if arguments.write:
                file.write_text(text)
            else:
                (arguments.folder / file.name).write_text(text)
                lines = difflib.unified_diff(old.splitlines(), text.splitlines(), file.name, "now", lineterm="", n=0)
                failures.append(
                    "\n".join([*list(lines)[:DIFFERENCES_MAX], "to correct it: scripts/suites/manual --write-reference"])
                )
    print("\n".join(failures))
    print(f"{len(pages) - len(failures)} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
