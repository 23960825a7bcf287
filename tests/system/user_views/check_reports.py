"""Checks the routes that have no counterpart at a broker: they name no hidden topic, and show no hidden setting."""

from user_views import facts, names
from user_views.comparison import Comparison
from user_views.facts import Fact
from user_views.kafka_client import Json

APPEND = 2
REPORTS = ("/v1/policy", "/v1/health", "/v1/cluster", "/v1/elect", "/v1/moves")


def check_reports(it: Comparison) -> None:
    for route in REPORTS:
        response = it.send(route)
        it.judge.check_status(route, it.rights, response, {200 if it.rights.stock.describes_cluster else 403})
        it.judge.check_names(route, it.rights, response)


def check_stored_state(it: Comparison) -> None:
    """The other checks search for hidden names. This one counts whether the stored state had any."""
    protected = {row["topic"] for row in it.ask_as_super_user("/v1/policy").json["protected"]}
    if not it.rights.stock.describes_cluster_configs or it.sees_all_changes:
        protected.clear()
    hidden = protected.intersection(it.rights.hidden_topics())
    it.judge.count("/v1/deltas", "topics in the stored state", bool(protected - hidden), bool(hidden))


def check_can_stop(it: Comparison) -> None:
    route, path = "/v1/brokers/{id}/can-stop", f"/v1/brokers/{names.STOCK_BROKER}/can-stop"
    response = it.send(path)
    it.judge.check_status(route, it.rights, response, {200 if it.rights.stock.describes_cluster else 403})
    if response.status == 200:
        whole = stop_facts(it.ask_as_super_user(path).json)
        expected = {fact for fact in whole if it.rights.sees(fact) and it.rights.sees(Fact("topics", fact.resource))}
        # The settings of a hidden topic are left out with the topic.
        whole = {fact for fact in whole if fact.kind == "topics" or it.rights.sees(Fact("topics", fact.resource))}
        it.judge.compare(route, it.rights, response, stop_facts(response.json), expected, whole)
        it.judge.check_names(route, it.rights, response)


def stop_facts(report: Json) -> set[Fact]:
    partitions = report["partitions"]
    # The minimum of a single replica is 1 under every setting.
    known = [it for it in partitions if len(it["replicas"]) > 1 and not it.get("is_min_isr_unknown")]
    settings = {Fact("topic_configs", it["topic"], "min_isr", str(it["min_isr"])) for it in known}
    return settings | {Fact("topics", it["topic"], f"partition {it['partition']}") for it in partitions}


def check_plans(it: Comparison) -> None:
    """The result of an APPEND has the stored list, and that of an empty AlterConfigs has the stored keys."""
    lists = {fact for fact in facts.of_kinds(it.present.facts, "topic_configs") if fact.subject == names.LIST_KEY}
    append = {"name": names.LIST_KEY, "configOperation": APPEND, "value": "0:1"}
    for fact in sorted(lists):
        api, configs, stored = it.random.choice(
            [("IncrementalAlterConfigs", [append], fact.value), ("AlterConfigs", [], fact.subject)]
        )
        resource = {"resourceType": names.CONFIG_TYPES["topic"], "resourceName": fact.resource, "configs": configs}
        response = it.send("/v1/plan", {"api": api, "request": {"resources": [resource]}})
        it.judge.check_status("/v1/plan", it.rights, response, {200})
        if response.status != 200:
            continue
        # A refused request has no changes.
        whole = set() if response.json["answer"]["responses"][0]["errorCode"] else {fact}
        actual = {fact} if stored in response.text else set()
        expected = whole if it.sees_all_changes else whole & it.rights.stock.facts
        it.judge.compare("/v1/plan", it.rights, response, actual, expected, whole)


CHECKS = (check_reports, check_stored_state, check_can_stop, check_plans)
