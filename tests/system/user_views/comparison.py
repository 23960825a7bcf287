"""The comparison of one user after one round of changes: what its checks share."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random

from user_views import facts
from user_views.facts import Fact
from user_views.http_client import HttpClient, Response
from user_views.judge import Judge
from user_views.mirrors import DeltasMirror, RecordsMirror
from user_views.rights import Rights

# The kinds of which a broker shows nothing. A super user's deltas have their objects.
KINDS_OF_YAKT = ("controllers", "producer_ids")


@dataclass
class Moment:
    """The end of a round, and what a super user then got from the broker."""

    offset: int
    facts: set[Fact]


@dataclass
class Reader:
    """What a user keeps between rounds."""

    http: HttpClient
    deltas: DeltasMirror = field(default_factory=DeltasMirror)
    records: RecordsMirror = field(default_factory=RecordsMirror)


@dataclass
class Comparison:
    judge: Judge
    random: Random
    reader: Reader
    rights: Rights
    # It answers a repeated path from memory.
    ask_as_super_user: Callable[[str], Response]
    # The last one is the present.
    moments: list[Moment]

    @property
    def present(self) -> Moment:
        return self.moments[-1]

    @property
    def sees_all_changes(self) -> bool:
        """Unlike a broker, the routes of changes show everything to a user with an ACL for Alter on the cluster."""
        return self.rights.stock.alters_cluster and bool(self.rights.acls.covering("Cluster", "kafka-cluster"))

    def send(self, path: str, body: object = None) -> Response:
        return self.reader.http.send(path, body)

    def draw_past(self) -> Moment:
        """Recent moments are drawn more often, because more of their objects and ACLs still exist."""
        past = self.moments[:-1]
        return self.random.choice(past[-4:] if self.random.random() < 0.5 else past)

    def expected_state(self, moment: Moment) -> set[Fact]:
        if moment is self.present:
            own_facts = facts.of_kinds(moment.facts, *KINDS_OF_YAKT)
            return self.rights.present_facts() | {fact for fact in own_facts if self.rights.sees(fact)}
        return {fact for fact in moment.facts if self.rights.sees(fact, moment.offset)}

    def offset_if_past(self, moment: Moment) -> int | None:
        return None if moment is self.present else moment.offset

    def compare_changes(
        self,
        route: str,
        pages: list[Response],
        actual: Callable[[], Iterable[Fact]],
        expected: set[Fact],
        whole: set[Fact],
        offset: int | None = None,
    ) -> None:
        """Judges a route of changes. `actual` is called if it has succeeded, and `offset` is that of a past state."""
        last, rights = pages[-1], self.rights
        is_history = route.startswith(("/v1/audit", "/v1/diff"))
        self.judge.check_status(route, rights, last, rights.statuses_of_history() if is_history else {200})
        if last.status != 200:
            return
        self.judge.compare(route, rights, last, actual(), whole if self.sees_all_changes else expected, whole)
        for page in pages:
            if self.sees_all_changes:
                self.judge.check_nothing_is_hidden(route, rights, page)
            else:
                self.judge.check_names(route, rights, page, offset)
