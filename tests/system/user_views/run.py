"""Runs the rounds of changes and comparisons, on one cluster for each value of allow.everyone.if.no.acl.found."""

import os
import sys
from collections.abc import Callable
from functools import cache, partial
from random import Random

from harness.progress import note
from user_views import check_deltas, check_history, check_lists, check_reports, facts
from user_views.changes import ChangeMaker
from user_views.cluster import AuthorizingCluster
from user_views.comparison import KINDS_OF_YAKT, Comparison, Moment, Reader
from user_views.judge import Judge
from user_views.names import CALLERS, SUPER_USER
from user_views.options import parse_options
from user_views.response_facts import delta_facts
from user_views.rights import Rights
from user_views.simulated_broker import SimulatedBroker
from user_views.stock_view import StockView, read_stock_view

CHECKS = (*check_deltas.CHECKS, *check_lists.CHECKS, *check_history.CHECKS, *check_reports.CHECKS)
# A run continues for at most so many further rounds until it has covered everything.
EXTRA_ROUNDS_MAX = 200


class Run:
    def __init__(
        self, cluster: AuthorizingCluster, broker: SimulatedBroker, seed: int, record: Callable[[str], None]
    ) -> None:
        self.cluster, self.seed, self.record = cluster, f"{seed} {cluster.name}", record
        self.changes = ChangeMaker(cluster, broker, Random(self.seed), record)
        self.judge = Judge()
        self.brokers = {caller: cluster.broker_client(caller) for caller in (SUPER_USER, *CALLERS)}
        self.readers = {caller: Reader(cluster.http_client(caller)) for caller in CALLERS}
        self.moments: list[Moment] = []
        self.changes.make_first_objects()
        self.topic_default_keys = {fact.subject for fact in self.read_moment().topic_defaults}

    def run_rounds(self, rounds: int) -> None:
        for number in range(rounds + EXTRA_ROUNDS_MAX):
            if number >= rounds and (self.judge.differences or not any(self.judge.gaps())):
                break
            self.run_round(self.changes.make_round)
        self.run_round(self.changes.remove_all_acls)

    def run_round(self, make_changes: Callable[[], None]) -> None:
        self.judge.round += 1
        self.record(f"round {self.judge.round}")
        make_changes()
        whole = self.read_moment()
        ask_as_super_user = cache(self.changes.http.require)
        for caller, reader in self.readers.items():
            stock = read_stock_view(self.brokers[caller])
            rights = Rights(caller, stock, whole, self.changes.acls, self.changes.tokens, self.topic_default_keys)
            for check in CHECKS:
                # Each check has its own numbers, so that a response of one does not alter the requests of the next.
                random = Random(f"{self.seed} {self.judge.round} {caller} {check.__name__}")
                check(Comparison(self.judge, random, reader, rights, ask_as_super_user, self.moments))

    def read_moment(self) -> StockView:
        self.cluster.settle()
        whole = read_stock_view(self.brokers[SUPER_USER])
        deltas = self.changes.http.require("/v1/deltas")
        own_facts = facts.of_kinds(delta_facts(deltas.json["changes"]), *KINDS_OF_YAKT)
        self.moments.append(Moment(int(deltas.headers["YAKt-Offset"]), whole.facts | own_facts))
        return whole


def run_cluster(allows_everyone: bool, seed: int, rounds: int) -> bool:
    """Returns whether it has passed."""
    value = str(allows_everyone).lower()
    print(f"== allow.everyone.if.no.acl.found={value}, seed {seed}\n", flush=True)
    has_passed = False
    with AuthorizingCluster(allows_everyone) as cluster:
        changes_path = os.path.join(cluster.folder, "changes.txt")
        try:
            cluster.start()
            note("The controller and the broker are up.")
            with open(changes_path, "w", buffering=1) as changes_file, SimulatedBroker(cluster) as broker:
                run = Run(cluster, broker, seed, partial(print, file=changes_file))
                run.run_rounds(rounds)
            cluster.check_brokers()
            has_passed = print_result(run.judge)
        finally:
            if not has_passed:
                print(f"FAILED. The changes are in {changes_path}. This command repeats them:")
                print(
                    f"  scripts/suites/user-views --seed {seed} --rounds {rounds} --allow-everyone {value}\n",
                    flush=True,
                )
    return has_passed


def print_result(judge: Judge) -> bool:
    judge.print_coverage()
    gaps = list(judge.gaps())
    for line in (
        *gaps,
        *(f"{route} {cause}: {count} times" for (route, cause), count in sorted(judge.differences.items())),
    ):
        print(line)
    print(f"{judge.round} rounds had {judge.differences.total()} differences.\n", flush=True)
    return not gaps and not judge.differences


def main() -> None:
    options = parse_options()
    values = [options.allow_everyone] if options.allow_everyone else ["false", "true"]
    results = [run_cluster(value == "true", options.seed, options.rounds) for value in values]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
