"""Runs scenarios in one cluster, each in a namespace of its own, and counts those that pass."""

import signal
import sys
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import cluster
from cluster import Namespace


def run[Subject: Namespace](
    scenarios: dict[str, Callable[[Subject], None]],
    create: Callable[[str], Subject],
    load_images: Callable[[], None],
    at_once: int,
) -> int:
    """Returns the exit status of the suite."""

    def passes(name: str) -> bool:
        subject = create(name)
        try:
            scenarios[name](subject)
        except (AssertionError, LookupError, ValueError):
            subject.note(f"FAILED\n{traceback.format_exc()}{subject.run('kubectl get pods', status=None)}")
            return False
        subject.note("passed")
        if at_once < len(scenarios):
            subject.run("kubectl delete namespace $NAMESPACE --wait=false")
        return True

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    # The end of the cluster ends the commands for which the threads wait.
    with ThreadPoolExecutor(at_once) as pool, cluster.running():
        load_images()
        results = list(pool.map(passes, scenarios))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1
