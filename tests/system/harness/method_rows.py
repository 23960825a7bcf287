"""Rows of a client's methods, for the admin clients in Python: a row for each, as compat/rows.py reads them."""

import inspect
import re
import sys
import time

from harness import propagation

TIMEOUT_SECONDS = 120
# What differs from run to run.
DIFFERING = re.compile(r"(?i)epoch|timestamp|^port$|size|throttle|_bytes$|cursor|producer_id|_lag$")


class Rows:
    def __init__(self):
        self.calls = {}

    def row(self, method):
        """Marks the function that prints the row of this method."""

        def mark(call):
            if method in self.calls:
                raise SystemExit(f"two rows for {method}")
            self.calls[method] = call
            return call

        return mark

    def run(self, client):
        """Prints the rows, if there is one for each public method of the class, and no other."""
        methods = {name for name, it in inspect.getmembers(client, callable) if not name.startswith("_")}
        if methods != set(self.calls):
            raise SystemExit(f"without a row: {methods - set(self.calls)}; without a method: {set(self.calls) - methods}")
        for method, call in self.calls.items():
            print("##", method)
            begin = time.monotonic()
            call()
            if time.monotonic() - begin > 2:
                print(f"{time.monotonic() - begin:.1f} s: {method}", file=sys.stderr)


def say(about, call):
    """Prints what a call answers, or the error."""
    try:
        answer = shown(call())
    except Exception as error:
        answer = f"{type(error).__name__}: {error}"
    print(f"{about}: {answer}", flush=True)


def until(what, question):
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        try:
            if question():
                return
        except Exception as error:
            if time.monotonic() > deadline:
                print(f"it does not come true that {what}: {error}")
                return
        if time.monotonic() > deadline:
            print("it does not come true that", what)
            return
        time.sleep(0.05)


def settle():
    """Waits until all brokers know what the controller knows."""
    propagation.main()


def shown(value):
    """Always in the same order, without what differs from run to run."""
    if isinstance(value, dict):
        entries = sorted((shown(key), "N" if DIFFERING.search(str(key)) else shown(it)) for key, it in value.items())
        return "{" + ", ".join(f"{key}: {it}" for key, it in entries) + "}"
    if isinstance(value, (set, frozenset)):
        return "{" + ", ".join(sorted(map(shown, value))) + "}"
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return type(value).__name__ + shown(value._asdict())
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(shown, value)) + "]"
    return str(value)
