"""The rolling downgrade of docs/upgrade.md, after an upgrade of all nodes. The commands are read from the page."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import TYPE_CHECKING

from harness.namespaces import namespace

if TYPE_CHECKING:
    from cluster import ChaosNode
    from upgrade import Upgrade

ROOT = Path(__file__).resolve().parents[3]
# The hosts have no packages, so the suite does what the page says for that case: it replaces the binary.
UNPACK, INSTALL = "dpkg-deb -x OLD.deb /var/tmp/old-yakt", "sudo dpkg --force-confold --install OLD.deb"
WAIT_SECONDS = 60
# As in run.py. A record of this size causes a snapshot on each node.
SNAPSHOT_INTERVAL_BYTES = 20_000


def version_of(program: str) -> str:
    return subprocess.check_output([program, "--version"], text=True).strip().removeprefix("yakt ")


def is_promised(old_program: str) -> bool:
    """Whether the changelog promises a rolling downgrade for each release that is newer than this one."""
    newer_part, heading, _ = (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {version_of(old_program).split()[0]}\n")
    ways = re.findall(r"(?m)^## .*\n\n(.*)", newer_part)
    if not heading or not all(way.startswith("**Way back:** ") for way in ways):
        raise SystemExit(f'CHANGELOG.md must have the old release, and begin each newer one with "**Way back:**": {ways}')
    return all(way.startswith("**Way back:** [a rolling downgrade]") for way in ways)


def follow_manual(upgrade: Upgrade) -> None:
    """Runs each block on the nodes that its mark names, while the clients write."""
    known = {node: snapshots(node) for node in upgrade.nodes}
    upgrade.run.cluster.set_broker_defaults({"padding": "x" * SNAPSHOT_INTERVAL_BYTES})
    upgrade.run.wait(WAIT_SECONDS, "the new release writes snapshots", lambda: all(snapshots(it) - known[it] for it in known))
    section = (ROOT / "docs/upgrade.md").read_text().split("### Undo an upgrade\n")[1].split("\n#")[0]
    *steps, (_, check) = re.findall(r"<!-- run(?: in turn)?: (.*) -->\n\n((?: +\$ .*\n)+)", section)
    for hosts, block in steps:
        for host in hosts.split():
            run_block(upgrade, upgrade.nodes[int(host.removeprefix("c")) - 1], block)
    # A node registers its version some seconds after its start.
    versions = f"{version_of(upgrade.before)} on " + ", ".join(str(node.id) for node in upgrade.nodes)
    upgrade.run.wait(WAIT_SECONDS, f"the status shows {versions}", lambda: versions in run_block(upgrade, upgrade.nodes[0], check))
    upgrade.note("all nodes are back on the old release")
    upgrade.led_by(upgrade.before)


def snapshots(node: ChaosNode) -> set[Path]:
    return set(Path(node.data).glob("*.checkpoint"))


def run_block(upgrade: Upgrade, node: ChaosNode, block: str) -> str:
    """Returns what the commands have printed."""
    script = "".join(line.strip().removeprefix("$ ") + "\n" for line in block.splitlines())
    replacements = {
        UNPACK: "",
        INSTALL: "true",
        "sudo -u yakt /var/tmp/old-yakt/usr/bin/yakt": upgrade.before,
        "sudo ": "",
        "/etc/yakt/controller.properties": f"{node.data}.properties",
        "/var/backups": upgrade.run.directory,
        **{f"c{number}:9093": it.kafka for number, it in enumerate(upgrade.nodes, 1)},
    }
    for text, replacement in replacements.items():
        script = script.replace(text, replacement)
    script = f'yakt() {{ {node.program} "$@"; }}\n{script}'
    command = ["ip", "netns", "exec", namespace(node.host), "sh", "-ec", script]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    # The status reports the move that never ends as a problem.
    allowed_statuses = (0, 2) if "yakt status" in block else (0,)
    if done.returncode not in allowed_statuses:
        raise SystemExit(f"{script}exits with {done.returncode} at {node.id}: {done.stdout}{done.stderr}")
    if INSTALL in block:
        upgrade.replace(node, upgrade.before)
    return done.stdout
