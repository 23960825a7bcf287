"""Compares /v1/audit and /v1/diff with those of a super user, less what the stock broker refuses the user."""

from collections.abc import Callable

from user_views.comparison import Comparison, Moment
from user_views.facts import Fact
from user_views.http_client import Response
from user_views.response_facts import change_facts, entry_facts

PAGES_MAX = 1000
PAGE_LIMITS = (40, 1000)


def read_audit(send: Callable[[str], Response], end: int, limit: int) -> list[Response]:
    """Only the last page can have an error."""
    pages: list[Response] = []
    for _ in range(PAGES_MAX):
        pages.append(page := send(f"/v1/audit?routine=true&limit={limit}&to={end}"))
        if page.status != 200 or page.json["next"] is None:
            return pages
        end = page.json["next"]
    raise SystemExit(f"/v1/audit has given {PAGES_MAX} pages without an end.")


def audit_facts(pages: list[Response]) -> set[Fact]:
    return set(entry_facts(entry for page in pages for entry in page.json["entries"]))


def whole_history(it: Comparison) -> set[Fact]:
    return audit_facts(read_audit(it.ask_as_super_user, it.present.offset, max(PAGE_LIMITS)))


def check_audit(it: Comparison) -> None:
    whole = whole_history(it)
    expected = {fact for fact in whole if it.rights.sees(fact, fact.offset)}
    # An entry without a visible change is left out as a whole, so its author does not count as hidden.
    visible_entries = {fact.offset for fact in expected if fact.kind != "authors"}
    if not it.sees_all_changes:
        whole = {fact for fact in whole if fact.kind != "authors" or fact.offset in visible_entries}
    expected &= whole
    pages = read_audit(it.send, it.present.offset, it.random.choice(PAGE_LIMITS))
    it.compare_changes("/v1/audit", pages, lambda: audit_facts(pages), expected, whole)
    if it.rights.acls.allows_everyone and not it.sees_all_changes:
        formerly_restricted = {fact for fact in whole if it.rights.sees(fact) and it.rights.public_since(fact)}
        has_visible, has_hidden = bool(formerly_restricted & expected), bool(formerly_restricted - expected)
        it.judge.count("/v1/audit", "resources whose ACLs were deleted", has_visible, has_hidden)


def check_diff(it: Comparison) -> None:
    first = it.draw_past()
    second = it.random.choice([it.present, *(moment for moment in it.moments if moment.offset > first.offset)])
    path = f"/v1/diff?routine=true&from={first.offset}&to={second.offset}"
    whole = set(change_facts(it.ask_as_super_user(path).json["changes"]))
    history = whole_history(it)
    visibility = {fact: sees_difference(it, fact, first, second, history) for fact in whole}
    undecided = set() if it.sees_all_changes else {fact for fact in whole if visibility[fact] is None}
    response = it.send(path)
    expected = {fact for fact in whole if visibility[fact]}
    it.compare_changes(
        "/v1/diff",
        [response],
        lambda: set(change_facts(response.json["changes"])) - undecided,
        expected,
        whole - undecided,
    )


def sees_difference(it: Comparison, fact: Fact, first: Moment, second: Moment, history: set[Fact]) -> bool | None:
    """None: the last ACL of the resource was deleted between the states, and the difference sums up both periods."""
    since = it.rights.public_since(fact)
    if not it.rights.sees(fact, second.offset):
        return False
    if it.rights.sees(fact, first.offset):
        return True
    offsets = [change.offset or 0 for change in history if change.resource == fact.resource]
    offsets = [offset for offset in offsets if first.offset <= offset < second.offset]
    # A difference has the old values, and those of the first state are hidden.
    existed = any(other.resource == fact.resource and other.kind != "acls" for other in first.facts)
    if not existed and all(offset >= since for offset in offsets):
        return True
    exists = any(other.resource == fact.resource and other.kind != "acls" for other in second.facts)
    return None if exists or any(offset >= since for offset in offsets) else False


CHECKS = (check_audit, check_diff)
