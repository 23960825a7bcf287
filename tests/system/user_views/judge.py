"""Compares a response with what its user must get, and counts what the comparisons have covered."""

import json
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from user_views import facts
from user_views.facts import Fact
from user_views.http_client import Response
from user_views.rights import Rights

SHOWN_FACTS_MAX = 4
SHOWN_TEXT_MAX = 160
OUTCOMES = ("comparisons", "visible", "hidden", "both")


class Judge:
    def __init__(self) -> None:
        # By route and kind: the number of comparisons with each of `OUTCOMES`.
        self.coverage: defaultdict[tuple[str, str], Counter[str]] = defaultdict(Counter)
        # By route and cause. Only the first difference of each is printed.
        self.differences: Counter[tuple[str, str]] = Counter()
        self.round = 0

    def compare(
        self,
        route: str,
        rights: Rights,
        response: Response,
        actual: Iterable[Fact],
        expected: set[Fact],
        whole: set[Fact],
    ) -> None:
        """`whole` has what a super user gets. A response with an error status has no facts, and names no kinds."""
        actual, hidden = set(actual), whole - expected
        for kind in {fact.kind for fact in whole}:
            self.count(route, kind, bool(facts.of_kinds(expected, kind)), bool(facts.of_kinds(hidden, kind)))
        for cause, differing in (("lacks", expected - actual), ("must not have", actual - expected)):
            for kind in sorted({fact.kind for fact in differing}):
                self.report(route, f"{cause} {kind}", rights, response, show(differing, kind))
        if response.status == 200:
            self.check_hidden_kinds(route, rights, response, hidden - actual)

    def check_hidden_kinds(self, route: str, rights: Rights, response: Response, left_out: set[Fact]) -> None:
        header = response.headers["YAKt-Hidden"]
        named = set() if header is None else {kind.strip() for kind in header.split(",")}
        for kind in sorted({fact.kind for fact in left_out} - named):
            self.report(route, f"leaves out {kind} without naming that kind", rights, response, show(left_out, kind))
        if wrong := named - (set(facts.KINDS) - rights.complete_kinds()):
            self.report(route, "names a kind that is unknown or complete", rights, response, f"{sorted(wrong)}")
        if " /v1/" in response.request:
            field = response.json.get("hidden")
            if {it["kind"] for it in field or [] if it["permission"]} != named or (field is None) != (header is None):
                self.report(route, "has a field `hidden` unlike its header", rights, response, f"{field} and {header}")

    def check_nothing_is_hidden(self, route: str, rights: Rights, response: Response) -> None:
        if header := response.headers["YAKt-Hidden"]:
            self.report(route, "names hidden kinds to a user who sees everything", rights, response, header)

    def check_status(self, route: str, rights: Rights, response: Response, statuses: Collection[int]) -> None:
        if response.status not in statuses:
            cause = f"has the status {response.status} instead of {' or '.join(map(str, sorted(statuses)))}"
            self.report(route, cause, rights, response, response.text[:SHOWN_TEXT_MAX])

    def check_names(self, route: str, rights: Rights, response: Response, offset: int | None = None) -> None:
        """Searches the whole response for hidden topics. A broker too shows their names in ACLs."""
        if response.status == 200:
            text = json.dumps(without_acls(response.json))
            for topic in (it for it in rights.hidden_topics(offset) if it in text):
                start = max(0, text.index(topic) - SHOWN_TEXT_MAX // 2)
                self.report(route, "names a hidden topic", rights, response, text[start : start + SHOWN_TEXT_MAX])

    def count(self, route: str, kind: str, has_visible: bool, has_hidden: bool) -> None:
        self.coverage[route, kind].update(
            comparisons=1, visible=has_visible, hidden=has_hidden, both=has_visible and has_hidden
        )

    def report(self, route: str, cause: str, rights: Rights, response: Response, details: str) -> None:
        self.differences[route, cause] += 1
        if self.differences[route, cause] == 1:
            print(f"DIFFERENCE in round {self.round}: {route} {cause}")
            print(f"  request of {rights.caller}: {response.request}\n  found: {details}")
            for acl in rights.acls.present:
                if acl.applies_to(rights.caller):
                    print(f"  its ACL: {acl}")
            print(flush=True)

    def totals(self, position: int) -> dict[str, Counter[str]]:
        """The coverage by route for position 0, and by kind for 1."""
        totals: defaultdict[str, Counter[str]] = defaultdict(Counter)
        for key, outcomes in sorted(self.coverage.items()):
            totals[key[position]].update(outcomes)
        return totals

    def gaps(self) -> Iterator[str]:
        """What no comparison has covered."""
        by_kind = self.totals(1)
        for name, outcomes in (self.totals(0) | {kind: by_kind[kind] for kind in (*facts.KINDS, *by_kind)}).items():
            yield from (
                f"No comparison of {name} had something {it}." for it in ("visible", "hidden") if not outcomes[it]
            )
        for kind in facts.PARTLY_VISIBLE_KINDS:
            if not by_kind[kind]["both"]:
                yield f"No comparison of {kind} had something visible and something hidden at once."

    def print_coverage(self) -> None:
        for position, title in enumerate(("route", "kind")):
            print(f"{title:40}" + "".join(f"{it:>13}" for it in OUTCOMES))
            for name, outcomes in sorted(self.totals(position).items()):
                print(f"{name:40}" + "".join(f"{outcomes[it]:13}" for it in OUTCOMES))
            print()


def show(found: set[Fact], kind: str) -> str:
    return "; ".join(sorted(map(str, facts.of_kinds(found, kind)))[:SHOWN_FACTS_MAX])


def without_acls(value: Any) -> Any:
    if isinstance(value, list):
        return [without_acls(it) for it in value]
    if not isinstance(value, dict):
        return value
    is_acl = value.get("kind") == "acl" or str(value.get("action")).startswith("acl.")
    return None if is_acl else {key: without_acls(it) for key, it in value.items()}
