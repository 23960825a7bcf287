"""Compares /v1/deltas and /client_mgmt: full states, mirrors, past states and deletions."""

from user_views import facts
from user_views.comparison import Comparison
from user_views.response_facts import deletion_facts, delta_facts, record_facts

PAGE_LIMITS = (3, 10, 10_000)


def check_full_state(it: Comparison) -> None:
    response, expected = it.send("/v1/deltas"), it.expected_state(it.present)
    it.compare_changes(
        "/v1/deltas", [response], lambda: delta_facts(response.json["changes"]), expected, it.present.facts
    )


def check_mirror(it: Comparison) -> None:
    mirror = it.reader.deltas
    pages = mirror.update(it.reader.http, it.random.choice(PAGE_LIMITS))
    is_full = any(page.status == 200 and page.json["full"] for page in pages)
    route = f"/v1/deltas, mirror by {'a full state' if is_full else 'changes'}"
    it.compare_changes(
        route, pages, lambda: delta_facts(mirror.objects.values()), it.expected_state(it.present), it.present.facts
    )


def check_past_state(it: Comparison) -> None:
    past = it.draw_past()
    response, expected = it.send(f"/v1/deltas?at={past.offset}"), it.expected_state(past)
    it.compare_changes(
        "/v1/deltas?at", [response], lambda: delta_facts(response.json["changes"]), expected, past.facts, past.offset
    )


def check_deletions(it: Comparison) -> None:
    """A poll after an offset gets a full state without deletions if the rights have changed since."""
    path = f"/v1/deltas?after={it.draw_past().offset}"
    response = it.send(path)
    is_full = response.status == 200 and response.json["full"]
    whole = set() if is_full else set(deletion_facts(it.ask_as_super_user(path).json["changes"]))
    expected = {fact for fact in whole if it.rights.sees(fact, fact.offset)}
    it.compare_changes(
        "/v1/deltas, deletions", [response], lambda: deletion_facts(response.json["changes"]), expected, whole
    )


def check_client_mgmt(it: Comparison) -> None:
    expected, whole = (
        facts.of_kinds(state, "topics", "brokers") for state in (it.expected_state(it.present), it.present.facts)
    )
    sees_registrations = it.rights.stock.describes_cluster or it.sees_all_changes
    response = it.send("/client_mgmt", {"offset": 0})
    it.compare_changes(
        "/client_mgmt", [response], lambda: record_facts(response.json, sees_registrations), expected, whole
    )
    mirror = it.reader.records
    pages = [mirror.update(it.reader.http)]
    it.compare_changes(
        "/client_mgmt, mirror", pages, lambda: record_facts(mirror.records, sees_registrations), expected, whole
    )


CHECKS = (check_full_state, check_mirror, check_past_state, check_deletions, check_client_mgmt)
