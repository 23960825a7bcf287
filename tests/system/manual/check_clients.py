"""Runs the README's first steps, which need no Kafka, and then topic_attempts.py at the controller that they leave."""

import argparse
import subprocess
import sys
from pathlib import Path

import pages
from hosts import Network, repeat_until_success
from programs import HERE, install_programs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    arguments = parser.parse_args()
    folder = arguments.folder.resolve()
    path = install_programs(folder, arguments.yakt)
    network = Network(folder, ["h1"], path)
    try:
        host = network.hosts["h1"]
        host.start("yakt")
        repeat_until_success(host, "curl -fs 127.0.0.1:5012/readyz")
        # The first steps are the README's only list.
        for block in (it for it in pages.steps(["README.md"]) if it.is_in_list):
            for command in block.commands():
                host.shell(command.text).check_returncode()
        attempts = host.inside(f"PATH={path} python3 {HERE}/topic_attempts.py 127.0.0.1:9093")
        status = subprocess.run(attempts, check=False).returncode
    finally:
        network.close()
    print("0 passed, 1 failed" if status else "1 passed, 0 failed")
    sys.exit(status)


if __name__ == "__main__":
    main()
