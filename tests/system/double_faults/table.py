"""The rows of the table that compares YAKt's own decisions with those of Apache's controller, and their stored results.

table.py                            lists the rows
table.py FOLDER ROWS SUBJECT...     prints the results side by side, and checks them
"""

import json
import sys
from dataclasses import dataclass
from pathlib import Path

from results import TITLES, print_columns

# By what is counted, such as "records lost": how many, and out of how many. Each count is 0 at best.
Counts = dict[str, tuple[int, int]]


@dataclass(frozen=True)
class Row:
    name: str
    summary: str
    # Apache's controller has nothing to compare with.
    yakt_only: bool = False
    # The row shows a gain, so its steps have failed if Apache's controller counts 0 too.
    is_gain: bool = False


ROWS = [
    Row("empty-epoch", "records are committed in an epoch without writes; then their brokers crash"),
    Row("expired-log", "an expired, empty log returns beside a leader that was elected uncleanly"),
    Row("stopped-broker", "one broker is stopped, and the others are killed and return"),
    Row("lost-broker", "an unclean election follows the loss of a broker; most partitions have no records"),
    Row("throttled-plan", "a throttled reassignment takes a replica from __consumer_offsets"),
    Row(
        "recreated-topic",
        "a topic with a short retention is deleted and created again; its broker restarts",
        is_gain=True,
    ),
    Row("purged-log", "a stale replica runs when a leader returns whose records are all deleted"),
    Row("needed-replica", "can-stop is asked about the running replica of offline partitions", yakt_only=True),
    Row("wrong-address", "from the controller, a broker's address leads to a broker of another cluster"),
    Row("trimmed-log", "the old segments of a slightly longer log are deleted by hand; the last leader crashes"),
    Row("unclean-switched-on", "retention has run; a stale replica starts first; unclean elections are switched on"),
    Row("moved-replica", "replicas are moved to another directory; the other broker is replaced; no queries"),
    Row(
        "replica-in-time",
        "after a power loss the last leader lacks records; a replica returns within the limit",
        is_gain=True,
    ),
    Row("earlier-start", "the same, and retention has deleted more from the last leader's log", is_gain=True),
    Row("replica-too-late", "after that power loss, the other replica of a partition stays down"),
    Row("new-disk", "the last leader has a new disk; the other replica returns after the limit", is_gain=True),
    Row("new-disk-at-once", "the same, but the last leader returns before its old session is over", is_gain=True),
    Row(
        "reports-without-elr", "status, history and metrics must show two unclean elections without ELR", yakt_only=True
    ),
]


def select(names: str, subject: str = "yakt") -> list[Row]:
    """`names` is "all", or names with commas between them."""
    by_name = {it.name: it for it in ROWS}
    wanted = list(by_name) if names == "all" else names.split(",")
    for name in wanted:
        if name not in by_name:
            raise SystemExit(f"Row '{name}' does not exist. The rows are: {', '.join(by_name)}")
    return [by_name[name] for name in wanted if subject == "yakt" or not by_name[name].yakt_only]


def result_path(folder: Path, subject: str, row: str) -> Path:
    return folder / f"{subject}-row-{row}.json"


def load(path: Path) -> Counts | None:
    return json.loads(path.read_text()) if path.exists() else None


def failures(row: Row, results: dict[str, Counts | None]) -> list[str]:
    """Every count of YAKt must be 0, and then it is not worse than that of Apache's controller either."""
    found = [f"{TITLES[subject]} has no result" for subject, it in results.items() if it is None]
    found += [
        f"with YAKt, {count} of {total} {what}" for what, (count, total) in (results.get("yakt") or {}).items() if count
    ]
    kafka = results.get("kafka")
    if row.is_gain and kafka and not any(count for count, _ in kafka.values()):
        found.append("Apache's controller loses nothing, so the steps have not caused the fault")
    return found


def main(folder: str, names: str, *subjects: str) -> int:
    lines, found = [["row", "count", *(TITLES[subject] for subject in subjects)]], {}
    for row in select(names):
        results = {it: load(result_path(Path(folder), it, row.name)) for it in subjects if row in select(names, it)}
        if results:
            found[row.name] = failures(row, results)
        columns = [results.get(subject) or {} for subject in subjects]
        for index, what in enumerate(dict.fromkeys(what for counts in columns for what in counts)):
            cells = ["{} of {}".format(*counts[what]) if what in counts else "-" for counts in columns]
            lines.append(["" if index else row.name, what, *cells])
    print_columns(lines)
    for name, texts in found.items():
        for text in texts:
            print(f"FAILED {name}: {text}")
    failed = sum(map(bool, found.values()))
    print(f"{len(found) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    if len(sys.argv) > 1:
        sys.exit(main(*sys.argv[1:]))
    for row in ROWS:
        print(f"  {row.name:23}{row.summary}")
