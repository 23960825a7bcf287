"""Waits until every broker answers by what the controller has committed now.

    python3 -m harness.propagation
        CONTROLLER is the controller's address, BROKER that of one broker; without a broker there is
        nobody to wait for
"""

import os
import sys
import time

from harness import observer

# A loaded machine starves a broker for seconds at a time.
TIMEOUT_SECONDS = 120


def settle(controllers, brokers):
    """Waits for these brokers, by their addresses. A broker tells how far its metadata has come; it shows
    clients a new state at once, but goes on to tell its replicas, its authorizer and others of it. All of
    that is over when it has come further once more, for it takes one state after the other."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    wanted = ask("the controllers", deadline, lambda: committed(controllers))
    reached = {it: ask(it, deadline, lambda it=it: applied(it, wanted - 1)) for it in brokers}
    for it, offset in reached.items():
        ask(it, deadline, lambda it=it, offset=offset: applied(it, offset + 1))


def level(brokers):
    """Waits until all of these that answer show clients what the furthest of them shows now."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    told = {it: observer.applied_offset(it) for it in brokers}
    there = [it for it, offset in told.items() if offset is not None]
    furthest = max((told[it] for it in there), default=-1)
    for it in there:
        ask(it, deadline, lambda it=it: observer.applied_offset(it) is None or applied(it, furthest))


def ask(who, deadline, question):
    """Asks until there is an answer other than None or False."""
    while True:
        answer = question()
        if answer is not None and answer is not False:
            return answer
        if time.monotonic() > deadline:
            raise SystemExit(f"{who} did not come so far in {TIMEOUT_SECONDS} s")
        time.sleep(0.02)


def committed(controllers):
    """The high watermark, as the leader tells it."""
    for it in controllers:
        told = observer.describe_quorum(it)
        if told is not None and told[2] >= 0:
            return told[2]
    return None


def applied(broker, least):
    """How far this broker has come, if it is as far as this."""
    offset = observer.applied_offset(broker)
    return offset if offset is not None and offset >= least else None


def main():
    if os.environ.get("BROKER"):
        brokers = observer.brokers(os.environ["BROKER"])
        settle([os.environ["CONTROLLER"]], brokers)


if __name__ == "__main__":
    main()
