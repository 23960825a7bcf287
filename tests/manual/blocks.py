"""The blocks of commands and files in a page of the manual, with the marks that say how they are tested.

A mark is a comment in the line above a block:

    <!-- run: c1 -->                    runs the commands on the host c1, and compares what they print
    <!-- start: c1 c2 -->               the same for a server: it keeps running, and has to print the shown lines
    <!-- file: c1 c2 PATH -->           writes the block to this file; append: adds it
    <!-- run: c1 status 1 -->           the same for commands that end with another status than 0; 0,1 allows both
    <!-- not run: REASON -->            the block cannot be tested

A mark without a block of its own does something that the page describes in words:

    <!-- then: c1: COMMAND -->          runs a command of the shell, again until it succeeds
    <!-- run printed: c1: WORD -->      runs the command that begins with WORD in the output of the host's first server
    <!-- start printed: c1: WORD -->    the same for a server
    <!-- stop: c1 -->                   stops the servers of the host, the last one first
"""

import re
from dataclasses import dataclass, field
from pathlib import Path

MARK = re.compile(r"^\s*<!-- (run|start|file|append|not run|then|stop|run printed|start printed): (.*) -->$")
PRINTED = ("run printed", "start printed")
WITHOUT_BLOCK = ("then", "stop", *PRINTED)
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
                is_loop = commands[-1].text.startswith("for ") and not line.startswith("done")
                continues = is_loop or line.endswith(("\\", "|"))
        return commands


def read(page: Path) -> list[Block]:
    """All marked blocks of a page. Unmarked blocks with commands have the kind `unmarked`."""
    blocks: list[Block] = []
    lines = page.read_text().splitlines()
    mark: tuple[str, str] | None = None
    number = 0
    while number < len(lines):
        line = lines[number]
        if found := MARK.match(line):
            kind, rest = found.groups()
            if kind in WITHOUT_BLOCK:
                blocks.append(block(page, number + 1, kind, rest, []))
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
                blocks.append(Block(page, begin + 1, "unmarked", [], "", text))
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
    if kind == "not run":
        return Block(page, line, kind, [], rest, text)
    if kind in ("then", *PRINTED):
        host, command = rest.split(": ", 1)
        return Block(page, line, kind, [host], command, text)
    words = rest.split()
    hosts = [it for it in words if HOST.fullmatch(it)]
    return Block(page, line, kind, hosts, " ".join(words[len(hosts) :]), text)
