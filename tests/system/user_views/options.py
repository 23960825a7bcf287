"""The command line. It needs nothing of scripts/setup, so that --help always works."""

import argparse

DESCRIPTION = """\
Makes random ACLs and changes at a secured YAKt controller with one stock broker. After each round it compares each
user's deltas, /client_mgmt, lists and history with the broker's answers to that user. A run takes about two minutes.

It requires scripts/setup. $YAKT selects another binary than the one in target/. Logs, data and the list of all changes
stay in target/user-views/."""
ROUNDS = 20


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "scripts/suites/user-views", description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=1, help="selects the ACLs and the changes (default: 1)")
    parser.add_argument(
        "--rounds",
        type=int,
        default=ROUNDS,
        help=f"rounds for each cluster (default: {ROUNDS}); more follow while a kind of object is not covered",
    )
    parser.add_argument(
        "--allow-everyone", choices=["false", "true"], help="run only this value of allow.everyone.if.no.acl.found"
    )
    return parser.parse_args()


if __name__ == "__main__":
    parse_options()
