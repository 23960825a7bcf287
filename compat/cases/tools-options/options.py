"""Reads what Kafka's tools say to --help, and prints which of their actions and options no command uses.

    options.py COMMANDS <HELP
"""

import re
import sys

used = {}
with open(sys.argv[1]) as commands:
    for line in commands:
        words = re.sub(r"^[a-z,]+: ", "", line).removeprefix("quietly ").split()
        if words and words[0].startswith("kafka-"):
            # The entry point is the one option or the other; which options go with SASL does not matter here.
            used.setdefault(words[0], {"--bootstrap-server", "--bootstrap-controller"}).update(words[1:])

offered = {}
for block in re.split(r"(?m)^\$ ", sys.stdin.read())[1:]:
    tool = block.split()[0]
    found = offered.setdefault(tool, set())
    # An option begins a line of the help; actions stand between braces.
    found |= set(re.findall(r"(?m)^ {0,2}(--[a-z][a-z.-]*)", block))
    for actions in re.findall(r"\{([a-z,-]+)\}", block):
        found |= set(actions.split(","))
for tool, options in offered.items():
    unused = sorted(options - used[tool] - {"--help", "--version"})
    print(f"{tool}: {len(options)} options and actions, not used:", ", ".join(unused) or "none")
