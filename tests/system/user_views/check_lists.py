"""Compares the lists and the descriptions of single objects, in the present and with `at`."""

from collections.abc import Callable, Iterable, Iterator

from user_views import facts, names
from user_views.acls import ALLOW, DENY, LITERAL, OPERATIONS, PREFIXED, RESOURCE_TYPES
from user_views.comparison import Comparison, Moment
from user_views.facts import Fact
from user_views.kafka_client import Json
from user_views.response_facts import broker_facts, partition_fact

# The fields of /v1/topics that have the values that apply to a topic.
SETTINGS = ("min_insync_replicas", "retention_ms", "cleanup_policy")
ACL_NUMBERS = {name.upper(): number for name, number in OPERATIONS.items()}
ACL_NUMBERS |= {name.upper(): number for name, number in RESOURCE_TYPES.items()}
ACL_NUMBERS |= {"LITERAL": LITERAL, "PREFIXED": PREFIXED, "ALLOW": ALLOW, "DENY": DENY}


def check_lists(it: Comparison) -> None:
    check_moment(it, it.present)
    check_moment(it, it.draw_past())


def check_moment(it: Comparison, moment: Moment) -> None:
    stock, offset = it.rights.stock, it.offset_if_past(moment)
    visible = it.expected_state(moment)
    visible_topics = {fact.resource for fact in facts.of_kinds(visible, "topics")}

    def compare(
        route: str,
        read: Callable[[Json], Iterable[Fact]],
        select: Callable[[Fact], bool],
        statuses: set[int],
        name: str = "",
    ) -> None:
        """`select` says which facts the route has."""
        response = it.send(route.format(name=name) + ("" if offset is None else f"?at={offset}"))
        whole = set(filter(select, moment.facts))
        expected = set(filter(select, visible)) if 200 in statuses else set()
        if route == "/v1/topics":
            # The configuration of a hidden topic is left out with the topic, so it does not count as hidden.
            whole = {fact for fact in whole if fact.kind == "topics" or fact.resource in visible_topics}
            expected &= whole
        route = route if offset is None else "lists with at"
        it.judge.check_status(route, it.rights, response, statuses)
        it.judge.compare(
            route, it.rights, response, read(response.json) if response.status == 200 else (), expected, whole
        )
        if "/v1/acls" not in response.request:
            it.judge.check_names(route, it.rights, response, offset)

    def statuses_of_topic(kind: str, topic: str) -> set[int]:
        if topic not in stock.allowed_names[kind]:
            return {403}
        if not it.rights.sees(Fact(kind, topic), offset):
            return {403, 404}
        return {200 if any(fact[:2] == ("topics", topic) for fact in moment.facts) else 404}

    def read_topics(body: Json) -> Iterator[Fact]:
        if body["total"] != len(body["topics"]):
            yield Fact("topics", "", "total", str(body["total"]))
        for topic in body["topics"]:
            yield facts.topic_fact(topic["name"], topic["id"])
            yield from facts.config_facts(f"topic:{topic['name']}", topic.get("config") or {})
            if not it.rights.sees(Fact("topic_configs", topic["name"]), offset):
                yield from facts.config_facts(
                    f"topic:{topic['name']}", {key: topic[key] for key in SETTINGS if topic.get(key)}
                )

    compare(
        "/v1/topics",
        read_topics,
        lambda fact: fact.kind == "topic_configs" or (fact.kind, fact.subject) == ("topics", "id"),
        {200},
    )
    compare("/v1/partitions", read_partitions, lambda fact: fact.kind == "topics" and fact.subject != "id", {200})
    for topic in it.random.sample(names.TOPICS, 2):
        compare(
            "/v1/topics/{name}",
            read_topic,
            is_about(topic, "topics", "topic_configs"),
            statuses_of_topic("topics", topic),
            topic,
        )
        compare(
            "/v1/topics/{name}/configs",
            config_reader(f"topic:{topic}", "DYNAMIC_TOPIC_CONFIG"),
            is_about(topic, "topic_configs"),
            statuses_of_topic("topic_configs", topic),
            topic,
        )
    with_describe = {200 if stock.describes_cluster else 403}
    with_describe_configs = {200 if stock.describes_cluster_configs else 403}
    compare("/v1/acls", read_acls, lambda fact: fact.kind == "acls", with_describe)
    compare("/v1/users", read_users, lambda fact: fact.kind == "users", with_describe)
    compare("/v1/brokers", read_brokers, lambda fact: fact.kind == "brokers", with_describe)
    compare("/v1/quotas", read_quotas, lambda fact: fact.kind == "quotas", with_describe_configs)
    for name, key, source in (
        ("default", "broker:", "DYNAMIC_DEFAULT_BROKER_CONFIG"),
        (str(names.STOCK_BROKER), f"broker:{names.STOCK_BROKER}", "DYNAMIC_BROKER_CONFIG"),
    ):
        compare(
            "/v1/brokers/{name}/configs",
            config_reader(key, source),
            is_about(key, "broker_configs"),
            with_describe_configs,
            name,
        )


def is_about(resource: str, *kinds: str) -> Callable[[Fact], bool]:
    return lambda fact: fact.resource == resource and fact.kind in kinds


def config_reader(key: str, source: str) -> Callable[[Json], set[Fact]]:
    return lambda body: facts.config_facts(
        key, {it["name"]: it["value"] for it in body["configs"] if it["source"] == source}
    )


def read_partitions(body: Json) -> Iterator[Fact]:
    if body["total"] != len(body["partitions"]):
        yield Fact("topics", "", "total", str(body["total"]))
    yield from map(partition_fact, body["partitions"])


def read_topic(body: Json) -> Iterator[Fact]:
    yield facts.topic_fact(body["name"], body["id"])
    yield from map(partition_fact, body["partitions"])
    yield from facts.config_facts(f"topic:{body['name']}", body.get("config") or {})


def read_acls(body: Json) -> Iterator[Fact]:
    fields = {
        "resource_type": "resource",
        "pattern_type": "pattern",
        "operation": "operation",
        "permission_type": "permission",
    }
    for acl in body["acls"]:
        numbers = {field: ACL_NUMBERS[acl[name].replace("_", "")] for field, name in fields.items()}
        yield facts.acl_fact(acl | numbers | {"resource_name": acl["name"]})


def read_users(body: Json) -> Iterator[Fact]:
    return (Fact("users", it["user"]) for it in body["users"])


def read_brokers(body: Json) -> Iterator[Fact]:
    return (fact for broker in body["brokers"] for fact in broker_facts(broker))


def read_quotas(body: Json) -> Iterator[Fact]:
    return (fact for it in body["quotas"] for fact in facts.quota_facts(it["entity"]["user"], it["quotas"]))


CHECKS = (check_lists,)
