"""SIGTERM to all processes of a cluster, at once or nearly so, as a host sends it that shuts down."""

import signal
import subprocess
import time

from harness import clients
from harness.process import Process
from harness.progress import note, say
from harness.stock import StockCluster

# Container engines kill ten seconds after their signal.
CONTROLLERS_END_WITHIN = 10
# Left alone, a broker gives up after five minutes; in between lies what a loaded machine may take.
BROKERS_END_WITHIN = 60


def ended(server: Process, since: float, within: float) -> float:
    """Waits for its end, and gives back how many seconds it took."""
    try:
        server.process.wait(max(1.0, since + within - time.monotonic()))
    except subprocess.TimeoutExpired:
        raise SystemExit(f"{server.name} does not end in {within} s after SIGTERM") from None
    took = time.monotonic() - since
    note(f"{server.name} ended after {took:.2f} s")
    server.process = None
    return took


def stop_at_once(cluster: StockCluster, brokers_after: float = 0.0) -> None:
    """The brokers hear of it so many seconds after their controllers."""
    brokers, controllers = list(cluster.brokers.values()), list(cluster.controllers.values())
    begin = time.monotonic()
    for server in controllers:
        server.process.send_signal(signal.SIGTERM)
    time.sleep(brokers_after)
    for server in brokers:
        server.process.send_signal(signal.SIGTERM)
    for server in controllers:
        took = ended(server, begin, 2 * CONTROLLERS_END_WITHIN)
        assert took < CONTROLLERS_END_WITHIN, f"{server.name} took {took} s"
    for server in brokers:
        ended(server, begin, BROKERS_END_WITHIN)
        let_go = server.find_in_log("controller has asked us to exit controlled shutdown") is not None
        say(f"{server.name} is let go: {let_go}")


def alone() -> None:
    """One controller; it is stopped alone first, for a restart that the broker must not notice."""
    with StockCluster("stop-one", controllers=1, brokers=1) as cluster:
        cluster.add_controllers()
        cluster.add_broker(1)
        clients.create_topic(cluster.at_brokers, "orders", 6)
        (controller,) = cluster.controllers.values()
        begin = time.monotonic()
        status = controller.terminate()
        took = time.monotonic() - begin
        say(f"a controller that stops alone: status {status}, soon: {took < 5}")
        controller.start()
        cluster.settle()
        stop_at_once(cluster)


def late() -> None:
    """Something else has to end first on the brokers' machine."""
    with StockCluster("stop-late", controllers=3, brokers=1) as cluster:
        cluster.add_controllers()
        cluster.add_broker(1)
        clients.create_topic(cluster.at_brokers, "orders", 6)
        stop_at_once(cluster, brokers_after=3)


def three() -> None:
    with StockCluster("stop-all", controllers=3, brokers=3) as cluster:
        cluster.add_controllers()
        for id in cluster.broker_addresses:
            cluster.add_broker(id, wait=False)
        cluster.await_brokers()
        clients.create_topic(cluster.at_brokers, "orders", 6)
        stop_at_once(cluster)


alone()
three()
late()
