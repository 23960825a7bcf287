"""Cases that print rows: what is compared row by row, and stands in the tables of METHODS.md.

    rows.py compare CASE SUBJECT ENTRY_POINT ACTUAL [--rewrite]
        fails if a row differs from what Apache said, without a reason, or is missing, or is too many
    rows.py tables [--write]
        fails if the tables are not those that follow from the cases; with --write they are written

A row is a line `## NAME` and what stands below it. `expected.txt` is what Apache says through its broker,
which is also what a YAKt node must say to a client that begins there (entry point `yakt`);
`expected.controller.txt` is what Apache says to --bootstrap-controller. Where YAKt says something else for
a good reason, the case's known-differences.md has

    ## NAME (ENTRY_POINT...)
    The reason, in sentences.
    ```
    what YAKt says
    ```

A difference that is none any more fails as well. A row that begins with `not called: REASON` stands in the
table with its reason.
"""

import argparse
import difflib
import os
import re
import sys

COMPAT = os.path.dirname(os.path.abspath(__file__))
ENTRY_POINTS = {
    "broker": "Apache's broker",
    "controller": "`--bootstrap-controller`",
    "yakt": "a YAKt node",
}


def rows(text):
    """Name to what is below it, in the order of the text."""
    found = {}
    name = "(before the first row)"
    for line in text.splitlines(keepends=True):
        if line.startswith("## "):
            name = line[3:].strip()
            if name in found:
                raise SystemExit(f"the row {name} is there twice")
            found[name] = ""
        else:
            found[name] = found.get(name, "") + line
    return found


def read(*path):
    file = os.path.join(*path)
    if not os.path.exists(file):
        return ""
    with open(file) as opened:
        return opened.read()


def expected(case, entry_point):
    """The rows of this entry point; those whose names end with `(broker only)` are for no other."""
    found = rows(read(case, expected_name(entry_point)))
    return {row: said for row, said in found.items() if entry_point == "broker" or not row.endswith(" (broker only)")}


def expected_name(entry_point):
    return "expected.controller.txt" if entry_point == "controller" else "expected.txt"


def differences(case):
    """(row, entry point) to (reason, what YAKt says)."""
    found = {}
    for title, body in rows(read(case, "known-differences.md")).items():
        match = re.fullmatch(r"(.*) \(([a-z ,]+)\)", title)
        if match is None:
            continue
        reason, _, rest = body.partition("```\n")
        said = rest.partition("```")[0]
        for entry_point in match[2].replace(",", " ").split():
            if entry_point not in ENTRY_POINTS:
                raise SystemExit(f"{case}: {title}: there is no entry point {entry_point}")
            found[match[1], entry_point] = (" ".join(reason.split()), said)
    return found


def compare(args):
    entry_point, on_yakt = args.entry_point, args.subject != "kafka"
    actual = rows(read(args.actual))
    if args.rewrite and not on_yakt and entry_point != "yakt":
        with open(os.path.join(args.case, expected_name(entry_point)), "w") as file:
            file.write(read(args.actual))
    wanted = expected(args.case, entry_point)
    known = {row: it for (row, where), it in differences(args.case).items() if where == entry_point} if on_yakt else {}
    bad = [(row, "a difference is listed, but there is no such row", "") for row in known if row not in wanted]
    for row in wanted.keys() | actual.keys():
        if row not in actual:
            bad.append((row, "the run does not show it", ""))
        elif row not in wanted:
            bad.append((row, "the run shows it, but it is not expected", actual[row]))
        elif row in known and actual[row] == wanted[row]:
            bad.append((row, "the listed difference is none any more", ""))
        elif actual[row] != (known[row][1] if row in known else wanted[row]):
            want = known[row][1] if row in known else wanted[row]
            lines = difflib.unified_diff(want.splitlines(1), actual[row].splitlines(1), "expected", "actual", n=2)
            bad.append((row, "differs", "".join(lines)))
    order = list(wanted) + list(actual)
    for row, what, detail in sorted(bad, key=lambda it: order.index(it[0]) if it[0] in order else -1):
        print(f"## {row}: {what}\n{detail}", end="")
    return 1 if bad else 0


def header(case, key):
    match = re.search(rf"(?m)^# {key}: (.*)$", read(case, "run.sh"))
    return match[1] if match else ""


def cases():
    """Folders of the cases that print rows, in the order of their tables."""
    folder = os.path.join(COMPAT, "cases")
    found = [os.path.join(folder, name) for name in sorted(os.listdir(folder))]
    return [case for case in found if header(case, "entry-points")]


def refused(said):
    """Whether no command of this row came to a good end."""
    commands = len(re.findall(r"(?m)^\$ ", said))
    return commands > 0 and len(re.findall(r"(?m)^\(status \d+\)$", said)) >= commands


class Notes:
    """Numbered reasons of one table, each once."""

    def __init__(self):
        self.reasons = []

    def of(self, reason):
        if reason not in self.reasons:
            self.reasons.append(reason)
        return self.reasons.index(reason) + 1

    def lines(self):
        return [f"{number}. {reason}" for number, reason in enumerate(self.reasons, 1)]


def cell(case, row, entry_point, known, notes):
    said = expected(case, entry_point).get(row)
    if said is None:
        return ""
    if said.startswith("not called: "):
        return f"not called ({notes.of(said.splitlines()[0][len('not called: '):])})"
    if (row, entry_point) in known:
        return f"differs ({notes.of(known[row, entry_point][0])})"
    return "refuses, as Apache" if refused(said) else "passes"


def table(case, title):
    entry_points = header(case, "entry-points").split()
    known, notes = differences(case), Notes()
    all_rows = {row: None for entry_point in entry_points for row in expected(case, entry_point)}
    lines = [f"| {title} | " + " | ".join(ENTRY_POINTS[entry_point] for entry_point in entry_points) + " |", "| --- |" + " --- |" * len(entry_points)]
    for row in all_rows:
        cells = [cell(case, row, entry_point, known, notes) for entry_point in entry_points]
        lines.append(f"| `{row}` | " + " | ".join(cells) + " |")
    return "\n".join(lines + [""] + notes.lines()).rstrip() + "\n"


def generated(text, contents):
    """The text with what stands between `<!-- rows: CASE -->` and `<!-- end -->` written anew."""

    def one(match):
        return f"<!-- rows: {match[1]} -->\n{contents(match[1])}<!-- end -->"

    return re.sub(r"<!-- rows: ([\w-]+) -->\n.*?<!-- end -->", one, text, flags=re.DOTALL)


def summary():
    """How many methods of each admin client answer as they do on Apache, by a YAKt node."""
    lines = ["| admin client | methods | as on Apache | differ | not called |", "| --- | --- | --- | --- | --- |"]
    for case in cases():
        title = header(case, "rows")
        if title.startswith("method of "):
            said = expected(case, "broker")
            differ = {row for row, _ in differences(case)}
            skipped = {row for row, text in said.items() if text.startswith("not called: ")}
            same = len(said) - len(differ) - len(skipped)
            lines.append(f"| {title[len('method of '):]} | {len(said)} | {same} | {len(differ)} | {len(skipped)} |")
    return "\n".join(lines) + "\n"


def contents(name):
    if name == "summary":
        return summary()
    case = os.path.join(COMPAT, "cases", name)
    return table(case, header(case, "rows") or "row")


def tables(args):
    text = read(COMPAT, "METHODS.md")
    shown = set(re.findall(r"<!-- rows: ([\w-]+) -->", text))
    new = generated(text, contents)
    stale = new != text and not args.write
    if stale:
        print("".join(difflib.unified_diff(text.splitlines(1), new.splitlines(1), "METHODS.md", "as the cases are", n=0)), end="")
    elif new != text:
        with open(os.path.join(COMPAT, "METHODS.md"), "w") as file:
            file.write(new)
    missing = {os.path.basename(case) for case in cases()} - shown
    for name in sorted(missing):
        print(f"no table shows the case {name}")
    return 1 if stale or missing else 0


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    one = commands.add_parser("compare")
    for name in ("case", "subject", "entry_point", "actual"):
        one.add_argument(name)
    one.add_argument("--rewrite", action="store_true")
    one.set_defaults(run=compare)
    all_of_them = commands.add_parser("tables")
    all_of_them.add_argument("--write", action="store_true")
    all_of_them.set_defaults(run=tables)
    args = parser.parse_args()
    sys.exit(args.run(args))


if __name__ == "__main__":
    main()
