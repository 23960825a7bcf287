"""Stores the result of each scenario. As a program, it prints results side by side and checks those of YAKt.

results.py FOLDER SCENARIOS SUBJECT...
"""

import json
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

from scenarios import Scenario, select

TITLES = {"kafka": "Apache", "yakt": "YAKt"}


@dataclass
class Result:
    # The numbers of lost and of acknowledged records: for each topic with acks=all, and for the one with acks=1.
    acks_all: dict[str, tuple[int, int]]
    acks_one: tuple[int, int]
    seconds_without_leader: float
    session_violations: list[str]

    def store(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self)))

    def cells(self) -> list[str]:
        acks_all = [sum(it) for it in zip(*self.acks_all.values())]
        counts = [f"{lost} of {acknowledged}" for lost, acknowledged in (acks_all, self.acks_one)]
        return [*counts, f"{self.seconds_without_leader:.2f} s"]


def result_path(folder: Path, subject: str, scenario: Scenario) -> Path:
    return folder / f"{subject}-{scenario.name}.json"


def load(path: Path) -> Result | None:
    return Result(**json.loads(path.read_text())) if path.exists() else None


def failures(scenario: Scenario, results: dict[str, Result | None]) -> list[str]:
    """Where the last replica in sync keeps its data, YAKt may lose nothing, even if Apache's controllers do."""
    found = [f"{TITLES[subject]} has no result" for subject, it in results.items() if it is None]
    yakt, kafka = results.get("yakt"), results.get("kafka")
    if yakt is None:
        return found
    for topic, (lost, acknowledged) in yakt.acks_all.items():
        is_kept_by_kafka = kafka is not None and kafka.acks_all[topic][0] == 0
        if lost > 0 and (is_kept_by_kafka or not scenario.loses_last_replica):
            found.append(f"YAKt lost {lost} of {acknowledged} records with acks=all in topic {topic}")
    return found + [f"with YAKt, {it}" for it in yakt.session_violations]


def print_table(table: list[tuple[Scenario, dict[str, Result | None]]], subjects: list[str]) -> None:
    measures = ["lost, acks=all", "lost, acks=1", "no leader"]
    rows = [
        ["", *(measure if subject == subjects[0] else "" for measure in measures for subject in subjects)],
        ["scenario", *(TITLES[subject] for _ in measures for subject in subjects)],
    ]
    for scenario, results in table:
        cells = [it.cells() if it else ["-"] * len(measures) for it in results.values()]
        rows.append([scenario.name, *(cell for pair in zip(*cells) for cell in pair)])
    print_columns(rows)


def print_columns(rows: list[list[str]]) -> None:
    widths = [max(map(len, column)) for column in zip(*rows)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip())


def main(folder: str, names: str, *subjects: str) -> int:
    table = [
        (scenario, {subject: load(result_path(Path(folder), subject, scenario)) for subject in subjects})
        for scenario in select(names)
    ]
    print_table(table, list(subjects))
    failed = 0
    for scenario, results in table:
        found = failures(scenario, results)
        failed += bool(found)
        for failure in found:
            print(f"FAILED {scenario.name}: {failure}")
    print(f"{len(table) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
