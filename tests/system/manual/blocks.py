"""The blocks of commands and files in a page of the manual, with the marks that say how they are tested.

A mark is a comment in the line above a block. Those of the README stand in readme_marks.md.

    <!-- run: c1 c2 -->                 runs each command on c1 and then on c2, and compares what it prints
    <!-- run: c1 status 1 -->           the same for commands that end with another status than 0; 0,1 allows both
    <!-- run in turn: c1 c2 -->         runs the whole block on c1, and then on c2
    <!-- run together: c1 c2 -->        runs each command on all these hosts at the same time
    <!-- start: c1 c2 -->               starts a server: it keeps running, and has to print the shown lines
    <!-- file: c1 c2 PATH -->           writes the block to this file; append: adds it
    <!-- run by: SUITE -->              another suite runs the block: a name in scripts/suites or compat/cases, or a path
    <!-- example -->                    the block shows a form or a file, and belongs to no procedure
    <!-- not run: REASON -->            no test runs the block; its section must say "not tested" or "not run"

A mark without a block of its own does something that the page describes in words:

    <!-- then: c1 c2: COMMAND -->       runs a command of the shell on each host, again until it succeeds
    <!-- run printed: c1: WORD -->      runs the command that begins with WORD in the output of the host's first server
    <!-- start printed: c1: WORD -->    the same for a server
    <!-- remedy: b1: ACTION FILE=f -->  waits until the status at c1 advises the action, and runs its printed command, if it has
                                        one. A URL is asked in place of c1, NAME=VALUE fills a placeholder, and other words are appended
    <!-- stop: c1 -->                   stops the servers and the services of the host, the last one first
    <!-- steps of: PAGE.md#SECTION -->  runs the numbered steps of a linked procedure, with the marks inside them
    <!-- write records: b1 orders -->   writes numbered records with acks=all; it creates a topic that does not exist
    <!-- count records: b1 orders -->   fails unless the topic has all records that were written to it

The last two connect to port 9092 of that host and of the hosts b1, b2, ... If that port has TLS, they log in with the host's
admin.properties (in /root, /etc/kafka or /etc/yakt). Another file of client settings and an address can follow the topic.

A page begins with new hosts, unless it continues another page:

    <!-- continues: install.md -->      the blocks of this page run on the hosts that install.md leaves
    <!-- continued from here -->        pages that continue this page begin here, and not at its end

Pages that continue the same page do not see each other's changes. In the output, … stands for any text or any lines.
Commands run in /root. All hosts share their variables, and the folder $SHARED. They have `sudo`, `systemctl` and `journalctl`
for the services yakt, kafka and nginx, `ssh` and `scp`; stand_ins.py says what these imitate. In `--confirm CODE`, the runner puts
the code that was printed last. A mark can call `prepare`, which has the longer preparations that no page shows.
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

RUN = ("run", "run in turn", "run together")
PRINTED = ("run printed", "start printed")
RECORDS = ("write records", "count records")
NOT_RUN_HERE = ("not run", "run by", "example")
WITHOUT_BLOCK = ("then", "remedy", "stop", "steps of", "continues", "continued from here", *PRINTED, *RECORDS)
KINDS = (*RUN, "start", "file", "append", *NOT_RUN_HERE, *WITHOUT_BLOCK)
MARK = re.compile(rf"^\s*<!-- ({'|'.join(KINDS)})(?:: (.*))? -->$")
HOST = re.compile(r"[a-z]+[0-9]+")


@dataclass
class Command:
    """A command after `$`, with the lines that the page shows below it."""

    text: str
    output: list[str] = field(default_factory=list)
    # Of the first line below the command in its file, counted from 0.
    below: int = 0


@dataclass
class Block:
    """A block of a page, or a mark that stands alone."""

    page: Path
    line: int
    kind: str
    hosts: list[str]
    # The file of `file` and `append`, the command of `then`, the reason of `not run`.
    argument: str
    text: list[str]
    margin: int = 0

    @property
    def is_in_list(self) -> bool:
        return self.margin > (4 if self.text else 0)

    @property
    def place(self) -> str:
        return f"{self.page.name}:{self.line}"

    def commands(self) -> list[Command]:
        commands: list[Command] = []
        continues = False
        for number, line in enumerate(self.text, self.line):
            if continues:
                commands[-1].text += "\n" + line
                commands[-1].below = number
            elif line.startswith("$ "):
                commands.append(Command(line[2:], below=number))
            elif commands:
                commands[-1].output.append(line)
            if continues or line.startswith("$ "):
                continues = is_unfinished(commands[-1].text)
        return commands


def is_unfinished(command: str) -> bool:
    """Whether the next line belongs to this command too."""
    lines = command.splitlines()
    if here_document := re.search(r"<<'?([A-Z]+)", command):
        return lines[-1] != here_document.group(1)
    is_loop = command.startswith(("for ", "while ", "until ")) and not re.search(r"^ {0,2}done|; done", lines[-1])
    return is_loop or command.endswith(("\\", "|", "&&"))


def read(page: Path) -> list[Block]:
    """All marked blocks of a page. Unmarked blocks with commands have the kind `unmarked`."""
    blocks: list[Block] = []
    lines = page.read_text().splitlines()
    mark: tuple[str, str] | None = None
    number = 0
    while number < len(lines):
        line = lines[number]
        if found := MARK.match(line):
            kind, rest = found.groups("")
            if kind in WITHOUT_BLOCK:
                blocks.append(block(page, number + 1, kind, rest, []))
                blocks[-1].margin = len(line) - len(line.lstrip())
            else:
                mark = (kind, rest)
            number += 1
        elif is_code(lines, number):
            begin = number
            text: list[str] = []
            while number < len(lines) and (is_code(lines, number) or not lines[number].strip()):
                text.append(lines[number])
                number += 1
            margin = len(text[0]) - len(text[0].lstrip())
            text = dedented(text)
            if mark:
                blocks.append(block(page, begin + 1, *mark, text))
                blocks[-1].margin = margin
            elif any(it.startswith("$ ") for it in text):
                blocks.append(Block(page, begin + 1, "unmarked", [], "", text, margin))
            mark = None
        else:
            number += 1
    return blocks


def is_code(lines: list[str], number: int) -> bool:
    """Indented by four columns, and not the next line of a paragraph in a list."""
    if not lines[number].startswith("    "):
        return False
    above = number - 1
    while above >= 0 and lines[above].startswith("    "):
        above -= 1
    return above < 0 or not lines[above].strip() or MARK.match(lines[above]) is not None


def dedented(lines: list[str]) -> list[str]:
    while lines and not lines[-1].strip():
        lines.pop()
    margin = min((len(it) - len(it.lstrip()) for it in lines if it.strip()), default=0)
    return [it[margin:] for it in lines]


def block(page: Path, line: int, kind: str, rest: str, text: list[str]) -> Block:
    if kind in (*NOT_RUN_HERE, "steps of", "continues"):
        return Block(page, line, kind, [], rest, text)
    if kind in ("then", "remedy", *PRINTED):
        names, _, command = rest.partition(": ")
        return Block(page, line, kind, names.split(), command, text)
    words = rest.split()
    if kind in RECORDS:
        return Block(page, line, kind, words[:1], " ".join(words[1:]), text)
    hosts = [it for it in words if HOST.fullmatch(it)]
    return Block(page, line, kind, hosts, " ".join(words[len(hosts) :]), text)
