"""Differences that have a reason: the lines of known.txt, which tests/system/differential/README.md shows."""

import fnmatch
import os
import re
from dataclasses import dataclass

HERE = os.path.dirname(os.path.abspath(__file__))
DOCUMENTATION = os.path.join(HERE, "..", "README.md")
TABLE = re.compile(r"(<!-- rows: authentication -->\n).*?(<!-- end -->)", re.DOTALL)


@dataclass(frozen=True)
class Difference:
    """Where the two part, first."""

    listener: str
    client: str
    what: str
    yakt: str
    kafka: str
    # YAKt lets somebody do what Kafka does not.
    is_dangerous: bool

    def columns(self) -> tuple[str, ...]:
        return self.listener, self.client, self.what, self.yakt, self.kafka


class Known:
    """All lines, and how often each was needed."""

    def __init__(self) -> None:
        with open(os.path.join(HERE, "known.txt")) as file:
            lines = [line for line in file.read().split("\n") if line and not line.startswith("#")]
        self.seen = {tuple(column.strip() for column in line.split(" | ")): 0 for line in lines}
        wrong = [columns for columns in self.seen if len(columns) != 6]
        if wrong:
            raise SystemExit(f"known.txt: not six columns: {wrong[0]}")

    def explains(self, difference: Difference) -> bool:
        for line in self.seen:
            if all(is_like(*pair) for pair in zip(line, difference.columns(), strict=False)):
                self.seen[line] += 1
                return True
        return False

    def report(self) -> None:
        """Lines that many seeds do not need are to be deleted."""
        for line, count in self.seen.items():
            print(f"  {count:5} x {' | '.join(line)}")

    def table(self) -> str:
        rows = ["| listener or file | client | what | YAKt | Kafka | why |", "| --- " * 6 + "|"]
        for line in self.seen:
            rows.append("| " + " | ".join([*(f"`{column}`" for column in line[:5]), line[5]]) + " |")
        return "\n".join(rows) + "\n"

    def document(self, write: bool) -> bool:
        """Whether the documentation shows these lines; or makes it."""
        with open(DOCUMENTATION) as file:
            before = file.read()
        after = TABLE.sub(lambda found: found[1] + self.table() + found[2], before)
        if write:
            with open(DOCUMENTATION, "w") as file:
                file.write(after)
        return write or before == after


def is_like(pattern: str, text: str) -> bool:
    """`*` stands for anything."""
    return fnmatch.fnmatchcase(text, pattern.replace("[", "[[]").replace("?", "[?]"))
