"""Crowds of ordinary clients at three secured controllers. README.md lists them. They need a network namespace of their own."""

import argparse
import contextlib
import http.client
import re
import resource
import select
import socket
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cost import secured_quorum as q
from cost.meter import memory_mb
from cost.run import BOUNDS, matches
from cost.secured_quorum import Heartbeats, SecuredQuorum
from harness import frames
from harness.node import operator_login

# The memory limit of the Helm chart.
MEMORY_MB_MAX = 1024
# Each client that reads must finish within this time, which is several times what its link needs.
PROGRESS_SECONDS = 120
# Kafka's request.timeout.ms.
REQUEST_SECONDS = 30

# A crowd builds its cluster, calls its second argument, runs its load, and yields what went wrong.
type Crowd = Callable[[SecuredQuorum, Callable[[], None]], Iterator[str]]


def count_unfinished(count: int, work: Callable[[int], object]) -> int:
    """Runs the work of all clients at once."""
    with ThreadPoolExecutor(count) as threads:
        return sum(future.exception() is not None for future in [threads.submit(work, it) for it in range(count)])


def socket_memory_mb(ports: list[int]) -> float:
    """What the kernel holds for the connections to these ports. It counts towards the memory limit of a container."""
    condition = " or ".join(f"sport = :{port}" for port in ports)
    listing = subprocess.run(["ss", "-Htmn", f"( {condition} )"], check=True, capture_output=True, text=True).stdout
    buffers = re.findall(r"skmem:\(r(\d+),rb\d+,t\d+,tb\d+,f(-?\d+),w(\d+)", listing)
    assert buffers, listing
    return sum(int(size) for sizes in buffers for size in sizes) / 2**20


def acls_with_hosts(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    quorum.add_topics("shop.", 450, 1)
    hosts = ["127.0.0.1", *(f"10.0.{number // 256}.{number % 256}" for number in range(499))]
    quorum.allow_app([("shop.", q.PREFIXED, host, it) for host in hosts for it in (q.READ, q.WRITE, q.DESCRIBE)])
    clients = [quorum.connect("app") for _ in range(20)]
    begin()
    for client in clients:
        client.socket.sendall(q.metadata_frame(with_operations=True))
    if any(client.receive_frame().count(b"shop.") != 450 for client in clients):
        yield "a response lacks topics"


def tls_handshakes(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    """All clients send the same first message, so that they arrive faster than a controller can answer."""
    output = ssl.MemoryBIO()
    with contextlib.suppress(ssl.SSLWantReadError):
        quorum.tls.wrap_bio(ssl.MemoryBIO(), output, server_hostname="127.0.0.1").do_handshake()
    hello, clients = output.read(), [q.connect_socket(quorum.port(quorum.leader)) for _ in range(3_000)]
    answered = select.poll()
    begin()
    for client in clients:
        client.sendall(hello)
        answered.register(client, select.POLLIN)
    waiting_count = len(clients) - len(answered.poll(0))
    quorum.connect("admin").socket.close()
    if waiting_count > len(clients) / 2 and len(answered.poll(0)) == len(clients):
        yield "a node that connects during the handshakes waits for all of them"
    if not all(client.recv(1) for client in clients):
        yield "a handshake was cut off"


def slow_link(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    """Only the responses of HTTP take the slow link. A program repeats a refused request, but none that was cut off."""
    quorum.allow_app([(f"topic-{number}", q.LITERAL, "*", q.READ) for number in range(10_000)])
    address, disk = quorum.http[quorum.leader], quorum.disk(quorum.leader)
    login = operator_login(disk) if Path(disk, "http-token").exists() else {}
    for command in (
        "qdisc add dev lo root handle 1: htb",
        "class add dev lo parent 1: classid 1:1 htb rate 150mbit quantum 60000",
        f"filter add dev lo parent 1: protocol ip u32 match ip sport {address.rpartition(':')[2]} 0xffff flowid 1:1",
    ):
        subprocess.run(["tc", *command.split()], check=True)
    deadline = time.monotonic() + PROGRESS_SECONDS

    def download(_: int) -> None:
        while time.monotonic() < deadline:
            with contextlib.closing(http.client.HTTPConnection(address, timeout=PROGRESS_SECONDS)) as connection:
                connection.request("GET", "/v1/acls", headers=login)
                response = connection.getresponse()
                if response.read() and response.status == http.HTTPStatus.OK:
                    return
            time.sleep(1)
        raise TimeoutError

    begin()
    if count := count_unfinished(300, download):
        yield f"{count} of 300 programs did not finish"
    subprocess.run(["tc", "qdisc", "del", "dev", "lo", "root"], check=True)


def slow_readers(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    """The lists of the others are small, because they may describe one topic. The slow ones read at 40 kB/s until those have theirs."""
    quorum.add_topics("topic-", 1_000, 100)
    quorum.allow_app([("topic-0", q.LITERAL, "*", q.DESCRIBE)])
    slow_clients = [quorum.connect("admin", receive_buffer=65_536) for _ in range(80)]
    others, are_others_done = [quorum.connect("app") for _ in range(500)], False

    def read_slowly(index: int) -> None:
        connection = slow_clients[index].socket
        connection.settimeout(PROGRESS_SECONDS)
        connection.sendall(q.metadata_frame())
        remaining = int.from_bytes(slow_clients[index].receive(4))
        while remaining:
            remaining -= (count := len(connection.recv(4_000 if not are_others_done else remaining)))
            assert count, "it was cut off"
            time.sleep(0 if are_others_done else 0.1)

    def list_topics(index: int) -> None:
        others[index].socket.settimeout(REQUEST_SECONDS)
        others[index].socket.sendall(q.metadata_frame())
        assert others[index].receive_frame().count(b"topic-") == 1

    begin()
    with ThreadPoolExecutor(1) as background:
        slow_result = background.submit(count_unfinished, len(slow_clients), read_slowly)
        time.sleep(3)
        count, are_others_done = count_unfinished(len(others), list_topics), True
    if count:
        yield f"{count} of {len(others)} small requests timed out"
    if slow_result.result():
        yield f"{slow_result.result()} of {len(slow_clients)} slow readers did not finish"


def busy_leader(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    """A write through a follower waits behind some seconds of decisions, which change nothing."""
    validation = q.request_frame(frames.CREATE_TOPICS, 7, q.creation(["planned"], 9_000, validate_only=True))
    forwarded = quorum.connect("admin", next(id for id in quorum.controllers if id != quorum.leader))
    first, started_at = quorum.connect("admin"), time.monotonic()
    for _ in range(20):
        first.socket.sendall(validation)
        first.receive_frame()
    clients = [quorum.connect("admin") for _ in range(min(int(80 / (time.monotonic() - started_at)), 4_000))]
    begin()
    for client in clients:
        client.socket.sendall(validation)
    if code := q.creation_error(forwarded.call(frames.CREATE_TOPICS, 7, q.creation(["forwarded"], 1))):
        yield f"the forwarded write has the error {code}"
    for client in clients:
        client.receive_frame()


def stopped_clients(quorum: SecuredQuorum, begin: Callable[[], None]) -> Iterator[str]:
    """Clients of both protocols each leave one response unread, of all sizes. Only the memory is judged."""
    quorum.add_topics("topic-", 976, 100)
    quorum.add_topics("events-", 1, 2_400)
    quorum.allow_app([(f"topic-{number}", q.LITERAL, "*", q.READ) for number in range(10_000)])
    disk, http_port = quorum.disk(quorum.leader), int(quorum.http[quorum.leader].rpartition(":")[2])
    login = operator_login(disk) if Path(disk, "http-token").exists() else {}
    http_request = "GET /v1/acls HTTP/1.1\r\nHost: localhost\r\n" + "".join(f"{it}: {login[it]}\r\n" for it in login) + "\r\n"
    loads: list[tuple[socket.socket, bytes]] = [(q.connect_socket(http_port, 8_192), http_request.encode()) for _ in range(130)]
    for count, topics in ((90, None), (6_000, ["events-0"])):
        loads += [(quorum.connect("admin", receive_buffer=8_192).socket, q.metadata_frame(topics)) for _ in range(count)]
    begin()
    for connection, request in loads:
        connection.sendall(request)
        time.sleep(0.002)
    time.sleep(5)
    quorum.connect("app").call(frames.API_VERSIONS, 3, frames.text("crowd") + frames.text("1") + frames.TAGS)
    process_mb, sockets_mb = memory_mb(quorum.pid, b"VmHWM"), socket_memory_mb([http_port, quorum.port(quorum.leader)])
    print(f"crowd stopped_clients: the sockets take {sockets_mb:.0f} MB", flush=True)
    if process_mb + sockets_mb > MEMORY_MB_MAX:
        yield f"memory with the sockets {process_mb + sockets_mb:.0f} > {MEMORY_MB_MAX}"


CROWDS: list[Crowd] = [acls_with_hosts, tls_handshakes, slow_link, slow_readers, busy_leader, stopped_clients]


def run_crowd(crowd: Crowd, folder: Path) -> list[str]:
    with SecuredQuorum(folder) as quorum:
        quorum.start()
        brokers: list[Heartbeats] = []
        faults = list(crowd(quorum, lambda: brokers.append(Heartbeats(quorum))))
        stall_ms, peak_mb = brokers[0].finish(), memory_mb(quorum.pid, b"VmHWM")
        print(f"crowd {crowd.__name__}: a stall of {stall_ms:.0f} ms, a peak of {peak_mb:.0f} MB", flush=True)
        for is_fault, description in (
            (stall_ms > BOUNDS["stall"], f"stall {stall_ms:.0f} > {BOUNDS['stall']}"),
            (peak_mb > MEMORY_MB_MAX, f"memory {peak_mb:.0f} > {MEMORY_MB_MAX}"),
            (quorum.leadership()[1] != quorum.epoch, "an election"),
        ):
            faults += [description] * is_fault
    return faults


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/suites/cost")
    parser.add_argument("run_folder", type=Path)
    parser.add_argument("patterns", nargs="*")
    options = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(files_max, 65_536), files_max))
    # With the packets of Ethernet, the kernel buffers far less than on loopback.
    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", "1500"], check=True)
    crowds = [crowd for crowd in CROWDS if matches(crowd.__name__, options.patterns or ["*"])]
    if not crowds:
        raise SystemExit(f"no crowd is named {', '.join(options.patterns)}")
    finding_count = 0
    for crowd in crowds:
        if faults := run_crowd(crowd, options.run_folder / crowd.__name__):
            finding_count += 1
            print(f"FOUND {crowd.__name__}: {'; '.join(faults)}", flush=True)
    print(f"cost: {len(crowds)} crowds, {finding_count} findings")
    return 1 if finding_count else 0


if __name__ == "__main__":
    sys.exit(main())
