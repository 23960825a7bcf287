"""Turns the objects and the changes in YAKt's responses into facts."""

from collections.abc import Iterable, Iterator

from user_views import facts, names
from user_views.facts import PROTECTION, REGISTRATION, Fact
from user_views.kafka_client import Json

# A field beyond these is a part of the registration, unless it is null. Metadata implies the status of its brokers.
METADATA_FIELDS = {"id", "rack", "endpoints", "status", "fenced"}
METADATA_ENDPOINT_FIELDS = {"name", "host", "port"}
METADATA_RECORD_FIELDS = {"brokerId", "brokerHost", "brokerPort", "rackId", "brokerStatus"}
# Features and the quorum have no kind of their own.
KINDS_OF_OBJECTS = {
    "topic": "topics",
    "partition": "topics",
    "broker": "brokers",
    "controller": "controllers",
    "quorum": "controllers",
    "feature": "controllers",
    "quota": "quotas",
    "acl": "acls",
    "credential": "users",
    "token": "tokens",
    "producer_ids": "producer_ids",
}
AUTHOR_FIELDS = ("principal", "client_id", "host")
SET_KEYS = {names.LIST_KEY, *(key for keys in names.CONFIG_KEYS.values() for key in keys)}


def delta_facts(changes: Iterable[Json]) -> Iterator[Fact]:
    """The facts of objects that exist."""
    for change in changes:
        key, value = change["key"], change["value"]
        match change["kind"]:
            case "topic":
                yield facts.topic_fact(key, value["id"])
            case "partition":
                yield partition_fact(value)
            case "config":
                yield from facts.config_facts(key, value["config"])
                if not value["config"]:
                    yield from facts.config_facts(key, {"a configuration without keys": ""})
            case "broker":
                yield from broker_facts(value)
            case "quota":
                yield from facts.quota_facts(value["entity"]["user"], value["quotas"])
            case "acl":
                yield facts.acl_fact(value)
            case "credential":
                yield Fact("users", value["user"])
            case kind:
                yield Fact(KINDS_OF_OBJECTS[kind], key)


def deletion_facts(changes: Iterable[Json]) -> Iterator[Fact]:
    """Brokers and their configurations are left out: they are also deleted for a user who no longer sees them."""
    for change in (it for it in changes if it["op"] == "delete"):
        # A delta has the offset after its record.
        kind, key, offset = change["kind"], change["key"], change["offset"] - 1
        if kind == "config":
            found = facts.of_kinds(facts.config_facts(key, {"deletion": ""}), "topic_configs", "group_configs")
            yield from (fact._replace(offset=offset) for fact in found)
        elif kind != "broker":
            resource = key.rpartition("-")[0] if kind == "partition" else key
            yield Fact(KINDS_OF_OBJECTS[kind], resource, "deletion", key, offset)


def partition_fact(partition: Json) -> Fact:
    return facts.partition_fact(*(partition[field] for field in ("topic", "partition", "leader", "replicas", "isr")))


def fields_with_values(value: Json) -> set[str]:
    return {field for field, it in value.items() if it is not None}


def broker_facts(broker: Json) -> Iterator[Fact]:
    (endpoint,) = broker["endpoints"]
    is_alive = broker["status"] == "ALIVE" and not broker["fenced"]
    if is_alive:
        yield facts.address_fact(broker["id"], endpoint["host"], endpoint["port"], broker["rack"])
    if (
        not is_alive
        or fields_with_values(broker) - METADATA_FIELDS
        or fields_with_values(endpoint) - METADATA_ENDPOINT_FIELDS
    ):
        yield Fact("brokers", str(broker["id"]), REGISTRATION)


def record_facts(records: dict[str, Json], sees_registrations: bool) -> Iterator[Fact]:
    """The facts of /client_mgmt, which also has the closed registrations of brokers."""
    for key, record in records.items():
        name, fields = key.partition(":")[2], record["fields"]
        if record["name"] == "TopicRecord":
            yield facts.topic_fact(name, fields["topicUUID"])
        elif record["name"] == "PartitionRecord":
            topic = name.rpartition("-")[0]
            yield facts.partition_fact(
                topic, fields["partitionId"], fields["leader"], fields["replicas"], fields["ISR"]
            )
        elif fields["brokerStatus"] != "CLOSED" or not sees_registrations:
            is_alive = fields["brokerStatus"] == "ALIVE"
            if is_alive:
                yield facts.address_fact(*(fields[it] for it in ("brokerId", "brokerHost", "brokerPort", "rackId")))
            if not is_alive or fields_with_values(fields) - METADATA_RECORD_FIELDS:
                yield Fact("brokers", str(fields["brokerId"]), REGISTRATION)


def entry_facts(entries: Iterable[Json]) -> Iterator[Fact]:
    for entry in entries:
        offset = entry["offset"]
        yield from (fact._replace(offset=offset) for fact in change_facts(entry["changes"]))
        yield from (Fact("authors", "", field, entry[field], offset) for field in AUTHOR_FIELDS if entry.get(field))


def change_facts(changes: Iterable[Json]) -> Iterator[Fact]:
    """The first settings of a topic give the same facts as a `config.set`."""
    for change in changes:
        action, key = change["action"], change["key"]
        subject = action.partition(".")[0]
        if action in ("topic.protect", "topic.unprotect"):
            yield Fact("topics", key, PROTECTION, action)
        elif subject in ("topic", "partition"):
            yield Fact("topics", change["topic"] or key, action, key)
        elif subject != "config":
            yield Fact(KINDS_OF_OBJECTS[subject], key, action)
        if subject in ("config", "topic"):
            named_keys = SET_KEYS.intersection(change["text"].replace(",", " ").split())
            values = dict.fromkeys(named_keys, "only in the text") | change["values"]
            yield from facts.config_facts(key if subject == "config" else f"topic:{key}", values)
