"""Runs the examples of the manual in the order in which they stand, and compares what they print."""

import argparse
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import blocks
import pages
import readme
from hosts import Host, Network, repeat_until_success, wait_until
from programs import RECORDS, install_programs

from harness.process import Process
from harness.remedies import find_remedy, printed_command

RECORDS_PER_WRITE = 300
NEEDS_JAVA = re.compile(r"kafka-[a-z-]+\.sh|systemctl .*kafka")

# Any number of lines, or of characters in a line.
ELLIPSIS = "…"
# What differs from run to run, in the order in which it is looked for.
VARYING = [
    (re.compile(r"\b\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z"), "TIME"),
    (re.compile(r"(?<![\w-])(?=[\w-]*[A-Z])[\w-]{22}(?![\w-])"), "ID"),
    (
        re.compile(
            r"(?i)(?<![a-z])(epoch|term|offset|after|entry|watermark|lag|lagtimems|timestamp|time)(\W{1,8})-?\d+(\.\d+)?"
        ),
        r"\1\2N",
    ),
    # A backup, and when it was taken.
    (re.compile(r"\b\d{8}T\d{6}Z"), "TIME"),
    (re.compile(r"\b[A-Z][a-z]{2} [A-Z][a-z]{2} +\d+ \d\d:\d\d:\d\d UTC \d{4}"), "TIME"),
    # Fields of JSON that count or measure.
    (re.compile(r'"(next|from|to|bytes|counted_from|measured_at|slot_ms|producerId|brokerEpoch|checkpoint)": -?\d+'), r'"\1": N'),
    (re.compile(r"\d{20}-\d{10}"), "SNAPSHOT"),
    # A cursor has three offsets and an epoch. An idle controller advances its offset twice a second.
    (re.compile(r'"(?:cursor|next)": "\d+-\d+-\d+-\d+'), '"cursor": "CURSOR'),
    (re.compile(r"\(commit [\w-]+\)"), "(commit HASH)"),
    (re.compile(r"\d+(\.\d+)? ?(ms|s|B|kB|KB|KiB|MB|MiB|GB|GiB)\b"), "N"),
    # Any controller may be elected.
    (re.compile(r"\bnode \d+ leads"), "node N leads"),
    (re.compile(r"  (leads|follows)$"), " ROLE"),
    (re.compile(r"\s+"), " "),
]


def comparable(line: str) -> str:
    for pattern, name in VARYING:
        line = pattern.sub(name, line)
    return line.strip()


def matches(shown: list[str], printed: list[str]) -> bool:
    """Whether the lines are the same but for what varies."""
    if not shown:
        return not any(it.strip() for it in printed)
    if shown[0].strip() == ELLIPSIS:
        return any(matches(shown[1:], printed[skipped:]) for skipped in range(len(printed) + 1))
    return bool(printed) and line_matches(shown[0], printed[0]) and matches(shown[1:], printed[1:])


def line_matches(shown: str, printed: str) -> bool:
    pattern = ".*".join(re.escape(comparable(part)) for part in shown.split(ELLIPSIS))
    return re.fullmatch(pattern, comparable(printed)) is not None or comparable(shown) == comparable(printed)


def is_printed(shown: list[str], server: Process) -> bool:
    """Whether a server has printed these lines, in this order and among others."""
    if server.exit_status() is not None:
        raise SystemExit(f"it ended with status {server.exit_status()}:\n{server.output()}")
    lines = iter(server.output().splitlines())
    return all(any(line_matches(it, line) for line in lines) for it in shown if it.strip() not in ("", ELLIPSIS))


class Examples:
    """Blocks that run on the same hosts."""

    def __init__(self, folder: Path, steps: list[blocks.Block], options: argparse.Namespace):
        self.blocks = steps
        self.options = options
        self.failures: list[str] = []
        # For each page: the first line of an output, how many lines it has, and what is right.
        self.corrections: dict[Path, dict[int, tuple[int, list[str]]]] = {}
        self.passed = 0
        # For each topic, how many records were acknowledged.
        self.written: dict[str, int] = {}
        names = sorted({host for block in self.blocks for host in block.hosts})
        self.network = Network(folder, names, install_programs(folder, options.yakt))

    def run(self, passes: int) -> None:
        """Runs all blocks so many times. A page that is repeated must have removed its cluster at its end."""
        try:
            for block in self.blocks * passes:
                if block is self.blocks[0]:
                    self.written.clear()
                begun = time.monotonic()
                try:
                    self.do(block)
                except (SystemExit, TimeoutError, subprocess.SubprocessError) as error:
                    self.failures.append(f"{block.place}: {error}")
                    break
                if self.options.verbose:
                    print(f"{time.monotonic() - begun:6.1f} s  {block.place} {block.kind}", flush=True)
        finally:
            self.network.close()

    def do(self, block: blocks.Block) -> None:
        hosts = [self.network.hosts[name] for name in block.hosts]
        needs_java = block.kind in blocks.RECORDS or any(NEEDS_JAVA.search(it) for it in [*block.text, block.argument])
        if self.options.without_java and needs_java:
            return
        if block.kind in ("file", "append"):
            text = "\n".join(block.text)
            sign = ">" if block.kind == "file" else ">>"
            for host in hosts:
                host.plain(
                    f"cd /root && mkdir -p $(dirname {block.argument}) && cat {sign}{block.argument} <<'END'\n{text}\nEND"
                )
        elif block.kind == "then":
            for host in hosts:
                repeat_until_success(host, block.argument)
        elif block.kind == "remedy":
            self.run_remedy(block, hosts[0])
        elif block.kind in blocks.RECORDS:
            self.check_records(block, hosts[0])
        elif block.kind in blocks.PRINTED:
            self.run_printed(block, hosts[0])
        elif block.kind == "stop":
            for host in hosts:
                host.stop()
        elif block.kind == "start":
            for command in block.commands():
                started = [host.start(command.text) for host in hosts]
                for server in started:
                    what = f"this is printed: {command.output}"
                    try:
                        wait_until(what, lambda server=server, command=command: is_printed(command.output, server))
                    except TimeoutError as error:
                        raise SystemExit(f"{error}\n{server.output()}") from None
        elif block.kind == "run":
            for command in block.commands():
                for host in hosts:
                    self.compare(block, command, host.shell(command.text))
        elif block.kind == "run in turn":
            for host in hosts:
                for command in block.commands():
                    self.compare(block, command, host.shell(command.text))
        elif block.kind == "run together":
            for command in block.commands():
                with ThreadPoolExecutor(len(hosts)) as threads:
                    for running in [threads.submit(host.shell, command.text) for host in hosts]:
                        self.compare(block, command, running.result())

    def check_records(self, block: blocks.Block, host: Host) -> None:
        """Writes further records to a topic, or counts all that were written."""
        topic, _, options = block.argument.partition(" ")
        first = self.written.get(topic, 0)
        if block.kind == "write records":
            self.written[topic] = first + RECORDS_PER_WRITE
            task = f"write {topic} {first} {self.written[topic]}"
        elif first:
            task = f"count {topic} 0 {first}"
        else:
            raise SystemExit(f"no records were written to {topic}")
        done = host.shell(f"{RECORDS} {task} {options}")
        if done.returncode:
            raise SystemExit(done.stdout)
        self.passed += 1

    def run_remedy(self, block: blocks.Block, host: Host) -> None:
        action, *words = block.argument.split()
        address = words.pop(0) if words and words[0].startswith("http://") else "c1:9093"
        remedy: dict[str, object] = {}

        def is_advised() -> bool:
            remedy.update(find_remedy(host.shell(f"yakt status {address} --json 2>/dev/null").stdout, action) or {})
            return bool(remedy)

        wait_until(f"the status advises {action}", is_advised)
        if remedy["command"] or words:
            command = printed_command(remedy, **dict(it.split("=", 1) for it in words if "=" in it))
            command = " ".join([command, *(it for it in words if "=" not in it)])
            self.compare(block, blocks.Command(command, [ELLIPSIS]), host.shell(command))

    def run_printed(self, block: blocks.Block, host: Host) -> None:
        """Runs a command exactly as the first server of the host has printed it."""
        lines = [line.strip() for line in host.servers[0].output().splitlines()]
        command = next((line for line in lines if line.startswith(block.argument)), None)
        if command is None:
            raise SystemExit(f"{block.argument} is not printed")
        if block.kind == "start printed":
            host.start(command)
        else:
            self.compare(block, blocks.Command(command, [ELLIPSIS]), host.shell(command))

    def compare(self, block: blocks.Block, command: blocks.Command, done: subprocess.CompletedProcess[str]) -> None:
        found = re.search(r"status ([\d,]+)", block.argument)
        wanted = found.group(1).split(",") if found else ["0"]
        printed = done.stdout.splitlines()
        is_right = matches(command.output, printed) if command.output else not (self.options.rewrite and printed)
        if str(done.returncode) in wanted and is_right:
            self.passed += 1
        else:
            lines = [" " * block.margin + it if it else "" for it in printed]
            self.corrections.setdefault(block.page, {})[command.below] = (len(command.output), lines)
            shown = "\n".join(command.output)
            said = f"{block.place}: $ {command.text}\n-- shown:\n{shown}\n-- printed, status {done.returncode}:\n{done.stdout}"
            self.failures.append(said)


def rewrite(page: Path, corrections: dict[int, tuple[int, list[str]]]) -> None:
    """Puts into the page what the commands printed."""
    lines = page.read_text().splitlines()
    for begin, (count, right) in sorted(corrections.items(), reverse=True):
        lines[begin : begin + count] = right
    page.write_text("\n".join(lines) + "\n")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    parser.add_argument("--page", action="append", default=[])
    parser.add_argument("--all-marks", action="store_true", help="with --page, checks the marks of all pages")
    parser.add_argument("--without-java", action="store_true")
    parser.add_argument("--rewrite", action="store_true")
    parser.add_argument("--verbose", action="store_true")
    return parser.parse_args()


def main() -> None:
    runs = [it.split(",") for it in ARGUMENTS.page] or [[it] for it in pages.with_steps()]
    checked = pages.names() if ARGUMENTS.all_marks or not ARGUMENTS.page else [it for run in runs for it in run]
    failures = [it for name in checked for it in pages.wrong_marks(name)]
    if "README.md" in checked:
        failures += readme.wrong_text()
    passed = 0
    for names in runs:
        begun = time.monotonic()
        folder = ARGUMENTS.folder.resolve() / names[-1].removesuffix(".md")
        examples = Examples(folder, pages.steps(names), ARGUMENTS)
        # New users repeat their first steps, so nothing that these leave may get in the way.
        examples.run(passes=2 if names == ["README.md"] else 1)
        print(f"{', '.join(names)}: {time.monotonic() - begun:.0f} s", flush=True)
        passed += examples.passed
        failures += examples.failures
        for page, corrections in examples.corrections.items():
            if ARGUMENTS.rewrite and page.name in names:
                rewrite(page, corrections)
    print("\n".join(failures))
    print(f"{passed} passed, {len(failures)} failed")
    sys.exit(1 if failures else 0)


ARGUMENTS = arguments() if __name__ == "__main__" else argparse.Namespace()

if __name__ == "__main__":
    main()
