"""Generates a Python and a TypeScript client, checks the types of a program for each, and runs it against a new node."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from harness.cluster import free_address
from harness.node import Node
from harness.progress import until

CASE = Path(__file__).resolve().parent
# scripts/setup --all installs these.
PYTHON_TOOLS = CASE.parents[2] / "target/compat/python-generator/bin"
NODE_MODULES = CASE.parents[2] / "target/compat/typescript-generator/node_modules"
ENVIRONMENT = os.environ | {"PATH": f"{PYTHON_TOOLS}:{NODE_MODULES}/.bin:{os.environ['PATH']}"}


def read_json(node: Node, path: str) -> Any:
    with node.open(path) as response:
        return json.load(response)


@contextmanager
def new_node(folder: Path) -> Iterator[Node]:
    keys = {"listeners": f"CONTROLLER://{free_address()}", "log.dirs": folder / "data"}
    http = free_address()
    keys["yakt.http.listeners"] = f"http://{http}"
    options = [word for key, value in keys.items() for word in ("--override", f"{key}={value}")]
    node = Node("the controller", options, folder / "node.log", http)
    node.start(wait=False)
    try:
        assert node.wait_ready(60), "the controller is not ready"
        until("the controller has registered", lambda: read_json(node, "/v1/deltas?kinds=controller")["changes"])
        yield node
    finally:
        node.stop(30)


def run(folder: Path, *command: str) -> str:
    result = subprocess.run(command, cwd=folder, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{' '.join(command)}:\n{result.stdout}{result.stderr}"
    return result.stdout


def check_python_client(folder: Path, node: Node) -> None:
    url = f"http://{node.http}"
    options = ["--url", f"{url}/openapi.json", "--meta", "none", "--output-path", "yakt_client"]
    run(folder, "openapi-python-client", "generate", *options, "--fail-on-warning")
    operations = [it for path in read_json(node, "/openapi.json")["paths"].values() for it in path.values()]
    modules = [f"yakt_client/api/{it['tags'][0]}/{it['operationId']}.py" for it in operations]
    print("operations without a function:", [it for it in modules if not (folder / it).exists()])
    shutil.copy(CASE / "program.py", folder)
    run(folder, "mypy", "--strict", "--follow-imports=silent", "program.py")
    print(run(folder, "python", "program.py", url), end="")


def check_typescript_client(folder: Path, node: Node) -> None:
    url = f"http://{node.http}"
    (folder / "node_modules").symlink_to(NODE_MODULES)
    for name in ("program.ts", "package.json"):
        shutil.copy(CASE / name, folder)
    run(folder, "npx", "openapi-typescript", f"{url}/openapi.json", "-o", "yakt.d.ts")
    run(folder, "tsc", "--strict", "--module", "nodenext", "--target", "es2022", "program.ts")
    print(run(folder, "node", "program.js", url), end="")


def main() -> None:
    for language, check_client in (("Python", check_python_client), ("TypeScript", check_typescript_client)):
        print(f"## {language}")
        with TemporaryDirectory() as folder, new_node(Path(folder)) as node:
            check_client(Path(folder), node)


if __name__ == "__main__":
    main()
