"""Runs a program that uses urllib, such as examples/mirror.py, with a password for each of its requests.

usage: with_login.py USER:PASSWORD PROGRAM ARGUMENT...
"""

import base64
import runpy
import sys
import urllib.request


def main(login: str, *command: str) -> None:
    opener = urllib.request.build_opener()
    opener.addheaders.append(("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}"))
    urllib.request.install_opener(opener)
    sys.argv = list(command)
    runpy.run_path(command[0], run_name="__main__")


if __name__ == "__main__":
    main(*sys.argv[1:])
