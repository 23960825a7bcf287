"""Keeps a copy of a cluster's metadata in a JSON file, by polling /v1/deltas. docs/programs.md explains the protocol.

usage: mirror.py FILE URL...

Each URL is the HTTP listener of a controller, such as http://127.0.0.1:5012. On a secured cluster, set MIRROR_LOGIN to
USER:PASSWORD.
"""

import base64
import itertools
import json
import os
import sys
import time
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

FIRST_CURSOR = "0"
PAGE_SIZE = 10_000
WAIT_SECONDS = 10
TIMEOUT_SECONDS = 30

JsonObject = dict[str, Any]


def fetch_page(url: str, cursor: str) -> JsonObject:
    """The changes after the cursor. If there are none, the controller waits for the next one."""
    query = f"after={cursor}&limit={PAGE_SIZE}&wait={WAIT_SECONDS}"
    request = Request(f"{url}/v1/deltas?{query}")
    if login := os.environ.get("MIRROR_LOGIN"):
        request.add_unredirected_header("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
    with urlopen(request, timeout=TIMEOUT_SECONDS) as response:
        page: JsonObject = json.load(response)
    return page


def apply_page(state: JsonObject, page: JsonObject) -> None:
    if page["full"]:
        state.clear()
    for change in page["changes"]:
        key = f"{change['kind']}:{change['key']}"
        if change["op"] == "set":
            state[key] = change["value"]
        else:
            state.pop(key, None)


def save(state: JsonObject, path: Path) -> None:
    """Replaces the file in one step, so that its readers always get a whole state."""
    temporary = Path(f"{path}.new")
    temporary.write_text(json.dumps(state))
    temporary.replace(path)


def mirror(path: Path, urls: list[str]) -> None:
    """Follows one controller until it fails, and then the next one with the same cursor."""
    state: JsonObject = {}
    cursor = FIRST_CURSOR
    for url in itertools.cycle(urls):
        try:
            while True:
                page = fetch_page(url, cursor)
                apply_page(state, page)
                cursor = page["cursor"]
                if "query_warnings" in page:
                    print(f"{url}: {page['query_warnings']}", file=sys.stderr)
                    break
                if not page.get("more"):
                    save(state, path)
        except (OSError, HTTPException, ValueError) as error:
            print(f"{url}: {error}", file=sys.stderr)
            if isinstance(error, HTTPError) and error.code == HTTPStatus.BAD_REQUEST:
                cursor = FIRST_CURSOR  # The controller cannot read this cursor.
        time.sleep(1)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    mirror(Path(sys.argv[1]), [url.rstrip("/") for url in sys.argv[2:]])
