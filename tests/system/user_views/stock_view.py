"""Asks the stock broker, as one user, for all objects and for its rights on names that do not exist."""

import base64
from dataclasses import dataclass, field

from user_views import facts, names
from user_views.facts import Fact
from user_views.kafka_client import Json, KafkaClient

UNKNOWN_TOPIC = 3
TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED = 29, 30, 31
ANY, BROKER_ENDPOINTS = 1, 1
ASKED_TOPICS = (*names.TOPICS, *names.UNUSED_TOPICS)
ASKED_CONFIGS = (
    *(("topic", name) for name in ASKED_TOPICS),
    *(("group", name) for name in (*names.GROUPS, *names.UNUSED_GROUPS)),
    ("broker", ""),
    ("broker", str(names.STOCK_BROKER)),
    ("client-metrics", names.CLIENT_METRICS),
)
# `ConfigSource` of the values that the metadata has for a resource itself.
OWN_SOURCES = {"topic": 1, "broker": 2, "client-metrics": 7, "group": 8}
DEFAULT_BROKER_SOURCE = 3
SYNONYM_RESOURCES = {OWN_SOURCES["broker"]: f"broker:{names.STOCK_BROKER}", DEFAULT_BROKER_SOURCE: "broker:"}


@dataclass
class StockView:
    facts: set[Fact] = field(default_factory=set)
    # Those facts that are synonyms of the keys of topics.
    topic_defaults: set[Fact] = field(default_factory=set)
    # The names that the broker has not refused, by the kind of their facts.
    allowed_names: dict[str, set[str]] = field(
        default_factory=lambda: {"topics": set(), "topic_configs": set(), "group_configs": set()}
    )
    describes_cluster: bool = False
    describes_cluster_configs: bool = False
    alters_cluster: bool = False


def read_stock_view(broker: KafkaClient) -> StockView:
    view = StockView()
    for read in (read_metadata, read_configs, read_acls, read_users, read_quotas, read_tokens, read_cluster):
        read(broker, view)
    return view


def is_allowed(result: Json, refusal: int, *other_errors: int) -> bool:
    if result["error_code"] not in (0, refusal, *other_errors):
        raise SystemExit(f"The stock broker has answered with an unexpected error: {result}")
    return bool(result["error_code"] != refusal)


def read_metadata(broker: KafkaClient, view: StockView) -> None:
    response = broker.call("Metadata", topics=[{"name": name} for name in ASKED_TOPICS])
    view.facts |= {facts.address_fact(it["node_id"], it["host"], it["port"], it["rack"]) for it in response["brokers"]}
    for topic in response["topics"]:
        name = topic["name"]
        if is_allowed(topic, TOPIC_AUTHORIZATION_FAILED, UNKNOWN_TOPIC):
            view.allowed_names["topics"].add(name)
        if topic["error_code"] == 0:
            view.facts.add(
                facts.topic_fact(name, base64.urlsafe_b64encode(topic["topic_id"].bytes).decode().rstrip("="))
            )
        for it in topic["partitions"]:
            view.facts.add(
                facts.partition_fact(name, it["partition_index"], it["leader_id"], it["replica_nodes"], it["isr_nodes"])
            )


def read_configs(broker: KafkaClient, view: StockView) -> None:
    kinds = {number: kind for kind, number in names.CONFIG_TYPES.items()}
    # The hundreds of other keys of a broker would take most of the time.
    resources = [
        {
            "resource_type": names.CONFIG_TYPES[kind],
            "resource_name": name,
            "configuration_keys": None if kind == "topic" else [*names.CONFIG_KEYS[kind], "min.insync.replicas"],
        }
        for kind, name in ASKED_CONFIGS
    ]
    for result in broker.call("DescribeConfigs", resources=resources, include_synonyms=True)["results"]:
        kind, name = kinds[result["resource_type"]], result["resource_name"]
        refusal = {"topic": TOPIC_AUTHORIZATION_FAILED, "group": GROUP_AUTHORIZATION_FAILED}.get(kind)
        if is_allowed(result, refusal or CLUSTER_AUTHORIZATION_FAILED, UNKNOWN_TOPIC) and refusal:
            view.allowed_names[f"{kind}_configs"].add(name)
        source = OWN_SOURCES[kind] if name else DEFAULT_BROKER_SOURCE
        values = {it["name"]: it["value"] for it in result["configs"] if it["config_source"] == source}
        view.facts |= facts.config_facts(f"{kind}:{name}", values)
        for synonym in (it for config in result["configs"] for it in config["synonyms"] if kind == "topic"):
            if resource := SYNONYM_RESOURCES.get(synonym["source"]):
                view.topic_defaults |= facts.config_facts(resource, {synonym["name"]: synonym["value"]})
    view.facts |= view.topic_defaults


def read_acls(broker: KafkaClient, view: StockView) -> None:
    filters = dict.fromkeys(["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], ANY)
    response = broker.call("DescribeAcls", **filters)
    view.describes_cluster = is_allowed(response, CLUSTER_AUTHORIZATION_FAILED)
    view.facts |= {facts.acl_fact(resource | acl) for resource in response["resources"] for acl in resource["acls"]}


def read_users(broker: KafkaClient, view: StockView) -> None:
    # An empty list means all users. A broker never answers a refused request whose list is null.
    response = broker.call("DescribeUserScramCredentials", users=[])
    if is_allowed(response, CLUSTER_AUTHORIZATION_FAILED):
        view.facts |= {Fact("users", it["user"]) for it in response["results"]}


def read_quotas(broker: KafkaClient, view: StockView) -> None:
    response = broker.call("DescribeClientQuotas")
    view.describes_cluster_configs = is_allowed(response, CLUSTER_AUTHORIZATION_FAILED)
    for entry in response["entries"]:
        view.facts |= facts.quota_facts(
            entry["entity"][0]["entity_name"], {it["key"]: it["value"] for it in entry["values"]}
        )


def read_tokens(broker: KafkaClient, view: StockView) -> None:
    view.facts |= {Fact("tokens", it["token_id"]) for it in broker.require("DescribeDelegationToken")["tokens"]}


def read_cluster(broker: KafkaClient, view: StockView) -> None:
    # The broker itself checks Alter for this request, which changes nothing, because the partition does not exist.
    directory = {"path": "/unused", "topics": [{"name": names.UNUSED_TOPICS[0], "partitions": [0]}]}
    (result,) = broker.call("AlterReplicaLogDirs", dirs=[directory])["results"][0]["partitions"]
    view.alters_cluster = result["error_code"] != CLUSTER_AUTHORIZATION_FAILED
    response = broker.require("DescribeCluster", endpoint_type=BROKER_ENDPOINTS, include_fenced_brokers=True)
    if view.describes_cluster:
        view.facts |= {Fact("brokers", str(it["broker_id"]), facts.REGISTRATION) for it in response["brokers"]}
