"""Whether docs/reference/messages.md has a row for each warning and error of the log, names the critical problems, and names
only messages and problems that exist; and whether the index in docs/troubleshoot.md names each problem and each alert, and no
others."""

import re
import sys
from pathlib import Path

import source_messages

REPOSITORY = Path(__file__).parents[3]
PAGE = REPOSITORY / "docs" / "reference" / "messages.md"
INDEX = REPOSITORY / "docs" / "troubleshoot.md"
# The index explains this alert above its tables, because it stands for many problems.
GENERAL_ALERT = "KafkaClusterHasProblem"


def rows() -> list[str]:
    """The messages in the first cells of all tables whose header begins with `message`. `<br>` separates those of one cell."""
    found: list[str] = []
    is_ours = False
    for line in PAGE.read_text().splitlines():
        if not line.startswith("|"):
            is_ours = False
        elif line.startswith("| message"):
            is_ours = True
        elif is_ours and not line.startswith("| ---"):
            found += line.split("|")[1].strip().split("<br>")
    return found


def alerts() -> set[str]:
    return set(re.findall(r"- alert: (\w+)", (REPOSITORY / "packaging" / "alerts.yml").read_text()))


def problems(severity: str = "Critical|Warning") -> set[str]:
    source = (REPOSITORY / "src/core/health/problem_kinds.rs").read_text()
    return set(re.findall(rf'"(\w+)", (?:{severity}),', source))


def names_in_column(text: str, column: int) -> set[str]:
    """The names between backticks in one column of all tables, counted from 1."""
    cells = [line.split("|")[column] for line in text.splitlines() if line.startswith("|")]
    return {name for cell in cells for name in re.findall(r"`(\w+)`", cell)}


def differences(page: Path, listed: set[str], existing: set[str], kind: str) -> list[str]:
    name = page.relative_to(REPOSITORY)
    missing = [f"{name}: the {kind} {it} is missing" for it in sorted(existing - listed)]
    return missing + [f"{name}: {it} is no {kind}" for it in sorted(listed - existing)]


def problem_differences() -> list[str]:
    section = PAGE.read_text().split("\n## Problems\n")[1].split("\n#")[0]
    critical = section.split("These problems are critical")[1].split("\n\n")[0]
    with_condition = names_in_column(section, 1)
    return [
        *differences(PAGE, set(re.findall(r"`(\w+)`", critical)), problems("Critical"), "critical problem"),
        *differences(PAGE, with_condition, with_condition & problems(), "problem"),
        *differences(INDEX, names_in_column(INDEX.read_text(), 2), (problems() | alerts()) - {GENERAL_ALERT}, "problem or alert"),
    ]


def has(text: str, row: str) -> bool:
    """Whether the parts of the row stand in the text, in this order."""
    return re.search(".*".join(map(re.escape, row.split("…"))), text) is not None


def main() -> None:
    logged = source_messages.messages()
    known = source_messages.all_texts()
    listed = rows()
    logged = {text: file for text, file in logged.items() if " " in text}
    failures = [
        f"src/{file}: {text}: it has no row" for text, file in logged.items() if not any(has(text, it) for it in listed)
    ]
    failures += [f"{row}: src has no such message" for row in listed if not has(known, row)]
    failures += problem_differences()
    for it in failures:
        print(it)
    print(f"{len(logged) + len(listed) - len(failures)} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


if __name__ == "__main__":
    main()
