"""The common form of the answers of a broker and of YAKt: a set of facts, each small enough to have one permission."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from user_views.names import STORED_STATE_BROKER

# The kinds are those of the header YAKt-Hidden. A user sees all objects of the last two groups, or none.
PARTLY_VISIBLE_KINDS = ("topics", "topic_configs", "group_configs", "broker_configs", "tokens", "brokers")
KINDS_WITH_DESCRIBE = ("controllers", "acls", "users", "producer_ids", "authors")
KINDS = (*PARTLY_VISIBLE_KINDS, *KINDS_WITH_DESCRIBE, "quotas")

# The details of a broker that Metadata lacks, and the detail of a topic's protection.
REGISTRATION, PROTECTION = "registration", "protection"


class Fact(NamedTuple):
    kind: str
    # The name of the topic or the group, the id of the token, or the key of another object.
    resource: str
    # The field or the key of a configuration.
    subject: str = ""
    value: str = ""
    # The offset of its record, if it is a change.
    offset: int | None = None

    def __str__(self) -> str:
        parts = (
            self.kind,
            self.resource,
            self.subject,
            self.value,
            f"(offset {self.offset})" * (self.offset is not None),
        )
        return " ".join(filter(None, parts))


def of_kinds(facts: Iterable[Fact], *kinds: str) -> set[Fact]:
    return {fact for fact in facts if fact.kind in kinds}


def topic_fact(name: str, id: str) -> Fact:
    return Fact("topics", name, "id", id)


def partition_fact(topic: str, index: int, leader: int, replicas: list[int], isr: list[int]) -> Fact:
    return Fact("topics", topic, f"partition {index}", f"leader {leader}, replicas {replicas}, ISR {isr}")


def address_fact(id: int, host: str, port: int, rack: str | None) -> Fact:
    return Fact("brokers", str(id), "address", f"{host}:{port}, rack {rack}")


def config_facts(key: str, values: Mapping[str, str | None]) -> set[Fact]:
    """`key` is the type and the name, as in `topic:orders`. A broker does not show the stored state, so it has no facts."""
    kind, _, name = key.partition(":")
    if key == f"broker:{STORED_STATE_BROKER}":
        return set()
    kind, name = (f"{kind}_configs", name) if kind in ("topic", "group") else ("broker_configs", key)
    return {Fact(kind, name, config, str(value)) for config, value in values.items() if not config.startswith("yakt.")}


def quota_facts(user: str, values: Mapping[str, float]) -> set[Fact]:
    return {Fact("quotas", user, key, str(value)) for key, value in values.items()}


def acl_fact(acl: Mapping[str, object]) -> Fact:
    fields = ("resource_type", "pattern_type", "principal", "host", "operation", "permission_type")
    return Fact("acls", str(acl["resource_name"]), " ".join(f"{field}={acl[field]}" for field in fields))
