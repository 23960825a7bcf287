"""A controller sends the first request of a broker's connection back once. The log of this case has the delays."""

import itertools
import os
import shutil
import socket
import statistics
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import frames, ports, slow_controller, topic_requests
from harness.progress import note, say, until
from harness.stock import JAVA, Server, StockCluster, environment_of, older_version

TOPICS = ("a", "b", "c")
CONCURRENT_REQUESTS = 100
FIND_COORDINATOR = 10


def topic_names(cluster: StockCluster) -> list[str]:
    return sorted(it["name"] for it in cluster.http_json(cluster.wait_for_leader(), "/v1/topics")["topics"])


def delete(address: str, name: str) -> int:
    topic = frames.text(name) + bytes(16) + frames.TAGS
    body = frames.array([topic]) + struct.pack(">i", 30_000) + frames.TAGS
    answer = frames.Connection(address).call(frames.DELETE_TOPICS, 6, body)
    answer.take("i"), answer.varint(), answer.text()
    return answer.take("16xh")


def ask_for_group_coordinator(address: str) -> None:
    """The broker then creates __consumer_offsets, outside an Envelope."""
    frames.Connection(address).call(FIND_COORDINATOR, 3, frames.text("group") + b"\0" + frames.TAGS)


def start_clone(original: StockCluster, clone: StockCluster, version: str | None) -> None:
    """Follows "Clone a cluster" of docs/recover.md. The original's controller runs again before the clone starts."""
    clone.id = "clone-of-" + original.id
    for id in (3001, 1):
        shutil.copytree(original.disk(id), clone.disk(id))
        identity = Path(clone.disk(id), "meta.properties")
        identity.write_text(identity.read_text().replace(original.id, clone.id))
    os.remove(os.path.join(clone.disk(1), "__cluster_metadata-0", "quorum-state"))
    text = Path(original.folder, "1.properties").read_text().replace(original.folder, clone.folder)
    path = Path(clone.folder, "1.properties")
    path.write_text(text.replace(original.at_controllers, clone.at_controllers).replace(original.at_brokers, clone.at_brokers))
    original.start_controller_processes()
    clone.declare_controllers()
    clone.start_controller_processes()
    command = [*JAVA, "-Xmx320m", "kafka.Kafka", str(path)]
    clone.brokers[1] = Server(f"{clone.name}-1", command, "Kafka Server started", environment_of(version))
    clone.brokers[1].start(wait=False)
    clone.await_brokers()


def clone_changes_only_itself(name: str, version: str | None) -> None:
    with StockCluster(f"original-{name}", 1, 1) as original, StockCluster(f"clone-{name}", 1, 1) as clone:
        original.declare_controllers()
        original.controllers[3001].command += ["--release-version", name]
        original.start_controller_processes()
        original.add_broker(1, version=version)
        for topic in TOPICS:
            assert topic_requests.create(frames.Connection(original.at_brokers), topic, 1, 1) == 0
        original.settle()
        original.brokers[1].terminate()
        original.controllers[3001].terminate()
        start_clone(original, clone, version)
        ask_for_group_coordinator(clone.at_brokers)
        until("the clone has its internal topic", lambda: "__consumer_offsets" in topic_names(clone) + topic_names(original))
        errors = [delete(clone.at_brokers, topic) for topic in TOPICS]
        say(f"Kafka {name}: the cloned broker answers {errors}")
        say(f"Kafka {name}: the original has {topic_names(original)}, and the clone {topic_names(clone)}")


def translate_addresses(listener: socket.socket, port: int) -> None:
    """Each connection reaches the controller from another address."""
    for number in itertools.count():
        client, _ = listener.accept()
        try:
            source = f"127.0.{1 + number // 250}.{1 + number % 250}"
            server = socket.create_connection(("127.0.0.1", port), source_address=(source, 0))
        except OSError:
            client.close()
            continue
        for pair in ((client, server), (server, client)):
            pair[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=slow_controller.pass_responses, args=pair, daemon=True).start()


def start_behind_nat(cluster: StockCluster, release: str) -> None:
    cluster.declare_controllers()
    for id, address in cluster.controller_addresses.items():
        port = ports.take()
        listeners = [f"listeners=CONTROLLER://127.0.0.1:{port}", f"advertised.listeners=CONTROLLER://{address}"]
        cluster.controllers[id].command += ["--release-version", release, *(f"--override={it}" for it in listeners)]
        listener = socket.create_server(("127.0.0.1", int(address.split(":")[1])))
        threading.Thread(target=translate_addresses, args=(listener, port), daemon=True).start()
    cluster.start_controller_processes()


def validate_topic(connection: frames.Connection, name: str) -> int:
    """The broker forwards this request like a write, and no disk adds to its time."""
    topic = frames.text(name) + struct.pack(">ih", 1, 1) + frames.array([]) + frames.array([]) + frames.TAGS
    answer = connection.call(frames.CREATE_TOPICS, 7, frames.array([topic]) + struct.pack(">i?", 30_000, True) + frames.TAGS)
    answer.take("i"), answer.varint(), answer.text()
    return answer.take("16xh")


def forward_at_once(cluster: StockCluster, prefix: str, count: int) -> tuple[int, float]:
    """The number of successful requests, and the seconds until the last response."""
    connections = [frames.Connection(cluster.at_brokers) for _ in range(count)]
    began = time.monotonic()
    with ThreadPoolExecutor(count) as pool:
        errors = list(pool.map(validate_topic, connections, (f"{prefix}-{number}" for number in range(count))))
    return errors.count(0), time.monotonic() - began


def fail_over(cluster: StockCluster) -> None:
    """The broker's next request needs a new connection."""
    leader = cluster.wait_for_leader()
    cluster.controllers[leader].kill()
    until("another controller leads", lambda: cluster.leader() not in (None, leader))
    cluster.controllers[leader].start()
    cluster.settle()


def real_broker_is_admitted(name: str, version: str | None) -> None:
    with StockCluster(f"nat-{name}", 3, 1) as cluster:
        start_behind_nat(cluster, name)
        cluster.add_broker(1, version=version)
        for count in (1, CONCURRENT_REQUESTS):
            results = []
            for turn in range(5):
                results.append([forward_at_once(cluster, f"{kind}-{count}-{turn}", count) for kind in ("new", "open")])
                fail_over(cluster)
            say(f"Kafka {name}: of {count} at once, {[new[0] for new, _ in results]} succeed on a new connection")
            new_ms, open_ms = (1_000 * statistics.median(it[1] for it in column) for column in zip(*results, strict=True))
            note(f"Kafka {name}, {count} at once: {new_ms:.0f} ms on a new connection, {open_ms:.0f} ms on an open one")
        cluster.check_brokers()


def main() -> None:
    for name, version in (("4.4", None), ("3.9", older_version("3.9"))):
        clone_changes_only_itself(name, version)
        real_broker_is_admitted(name, version)


if __name__ == "__main__":
    main()
