"""The remedies of a status, and their commands as they are printed."""

import json
import re
import shlex
from typing import Any


def find_remedy(status: str, action: str, targets: list[int] | None = None) -> dict[str, Any] | None:
    """`status` is the output of `yakt status --json`, or the body of /v1/health. Without `targets`, any will do."""
    try:
        remedies = json.loads(status).get("remedies", [])
    except json.JSONDecodeError:
        return None
    return next((it for it in remedies if it["action"] == action and targets in (None, it["targets"])), None)


def printed_command(remedy: dict[str, Any], **placeholders: object) -> str:
    """The command that the text shows, with a value for each placeholder."""
    command: str = remedy["command"]
    assert f"`{command}`" in remedy["text"], remedy
    for name, value in placeholders.items():
        command, count = re.subn(rf"\b{name}\b", shlex.quote(str(value)), command)
        assert count, f"{command} has no {name}"
    return command
