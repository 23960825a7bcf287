"""Runs the rows of scripts/suites/gray-failures, and prints their results as a table in Markdown. See its --help."""

import argparse
import json
import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from measurements import Effort, Result
from rows import BY_NAME, ROWS, Row

from harness.progress import note

QUICK_EFFORT = Effort(repeats=1, idle_seconds=10)
# The quick form runs a debug build on a busy machine, so it tests that the controllers recover, and not how fast.
QUICK_MARGIN_SECONDS = 5
IN_NAMESPACES = Path(__file__).resolve().parents[1] / "harness/in-namespaces"


def run_row(folder: Path, subject: str, row: Row, effort: Effort) -> None:
    folder = folder / subject / row.name
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    program = Path(__file__).with_name("run_row.py")
    command = [IN_NAMESPACES, sys.executable, program, row.name, folder, str(effort.repeats), str(effort.idle_seconds)]
    with open(folder / "run.log", "w") as log:
        subprocess.run(command, check=False, stdout=log, stderr=log, env=os.environ | {"SUBJECT": subject})
    result = read_result(folder)
    note(f"{subject}, {row.name}: {result.text if result else f'no result, see {log.name}'}")


def run_rows(folder: Path, subject: str, rows: list[Row], effort: Effort, is_parallel: bool) -> None:
    beside = [row for row in rows if is_parallel and row.is_mostly_idle]
    with ThreadPoolExecutor(len(ROWS)) as threads:
        runs = [threads.submit(run_row, folder, subject, row, effort) for row in beside]
        # The rows with the shortest times come last, when the other clusters have started.
        for row in reversed(rows):
            if row not in beside:
                run_row(folder, subject, row, effort)
        for run in runs:
            run.result()


def read_result(folder: Path) -> Result | None:
    path = folder / "result.json"
    return Result(**json.loads(path.read_text())) if path.exists() else None


def meets_goal(row: Row, yakt: Result, apache: Result | None, margin_seconds: float) -> bool:
    limit = apache.figure if row.must_beat_apache and apache and apache.figure else row.limit
    return yakt.figure is not None and yakt.figure <= limit + (margin_seconds if row.is_time else 0)


def report(folder: Path, rows: list[Row], subjects: list[str], margin_seconds: float) -> list[str]:
    """Prints the latest results of both subjects. Returns what is wrong with those of `subjects`."""
    problems = []
    print("| default settings | Apache | YAKt | goal |\n| --- | --- | --- | --- |")
    for row in rows:
        results = {subject: read_result(folder / subject / row.name) for subject in ("kafka", "yakt")}
        problems += [f"{row.name} has no result for {subject}" for subject in subjects if not results[subject]]
        apache_text, yakt_text = (result.text if result else "not run" for result in results.values())
        if results["yakt"] and not meets_goal(row, results["yakt"], results["kafka"], margin_seconds):
            yakt_text = f"**{yakt_text}**"
            if "yakt" in subjects:
                problems.append(f"YAKt misses the goal of {row.name}")
        print(f"| {row.fault} | {apache_text} | {yakt_text} | {row.goal} |", flush=True)
    return problems


def parse_rows(text: str) -> list[Row]:
    for name in set(text.split(",")) - set(BY_NAME):
        raise argparse.ArgumentTypeError(f"{name} is not one of {', '.join(BY_NAME)}")
    return [row for row in ROWS if row.name in text.split(",")]


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/suites/gray-failures")
    parser.add_argument("--folder", type=Path, required=True)
    parser.add_argument("--only", type=parse_rows, default=ROWS)
    parser.add_argument("--subject", choices=["yakt", "kafka", "both"], default="both")
    parser.add_argument("--idle-minutes", type=float, default=10)
    parser.add_argument("--repeats", type=int, default=3)
    for flag in ("--parallel", "--quick", "--report"):
        parser.add_argument(flag, action="store_true")
    args = parser.parse_args()
    if args.repeats < 1 or args.idle_minutes <= 0:
        parser.error("--repeats and --idle-minutes must be positive")
    subjects = ["kafka", "yakt"] if args.subject == "both" else [args.subject]
    effort = QUICK_EFFORT if args.quick else Effort(args.repeats, args.idle_minutes * 60)
    # The quick form does not replace the results of the long one.
    folder = args.folder / "quick" if args.quick else args.folder
    if not args.report:
        for subject in subjects:
            run_rows(folder, subject, args.only, effort, args.parallel or args.quick)
    problems = report(folder, args.only, subjects, QUICK_MARGIN_SECONDS if args.quick else 0)
    if args.quick:
        print(f"\nThis is the quick form, in which each time may exceed its goal by {QUICK_MARGIN_SECONDS} s.")
    for problem in problems:
        note(f"{problem}; logs are in {folder}")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
