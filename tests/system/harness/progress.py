"""Printing the progress and the results of a test, and waiting for a condition."""

import sys
import time
from collections.abc import Callable

# A loaded machine of two cores takes half a minute to start a broker, and a minute or more to start three. A condition
# that never holds costs this long; others are not slowed down by it.
TIMEOUT_SECONDS = 300
BEGUN = time.monotonic()


def note(what: object) -> None:
    """Prints progress; it is not compared."""
    print(f"[{time.monotonic() - BEGUN:6.1f} s] {what}", file=sys.stderr, flush=True)


def say(what: object) -> None:
    """Prints a line that is compared with expected.txt."""
    note(what)
    print(what, flush=True)


def until[Result](what: str, condition: Callable[[], Result | None], seconds: float = TIMEOUT_SECONDS, pause: float = 0.05) -> Result:
    """Calls the condition until its result is true, and returns that result."""
    deadline = time.monotonic() + seconds
    while True:
        result = condition()
        if result:
            return result
        if time.monotonic() > deadline:
            raise SystemExit(f"in {seconds} s it did not come true that {what}")
        time.sleep(pause)
