"""Measures what requests or a command cost, from outside of the node and without the wall clock.

The longest uninterrupted piece of work is called the stall. A probe is a request that the only worker of the quorum
answers without any queue. The stall is the most CPU time that the worker has used while one probe was unanswered. That
is a lower bound: if the host delays this program, it sees less, and never more.
"""

import os
import select
import signal
import socket
import struct
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from cost.clusters import Cluster

# ApiVersions in a version that does not exist.
PROBE = struct.pack(">ihhihb", 11, 18, 999, 0, 0, 0)
# FetchSnapshot of nothing. A connection runs on the worker of the quorum once it has sent a request of brokers.
BROKER_REQUEST = struct.pack(">ihhihbiibb", 21, 59, 0, 0, 0, 0, -1, 0, 1, 0)
# The next probe is sent when the worker has used so much, so that a slow host does not multiply their cost.
PROBE_INTERVAL_MS = 3
SAMPLE_INTERVAL_SECONDS = 0.003
# A measurement ends early beyond these, because its result is known by then.
CPU_MS_MAX, STALL_MS_MAX, MEMORY_MB_MAX = 20_000, 5_000, 2_000
# Work in the background, such as a rebalance, is watched for so long after the last response.
BACKGROUND_MS_MAX = 1_000
# The node counts as idle for a request that waits, if none of its threads was runnable for so long.
IDLE_SECONDS = 0.15
# Any other request has failed after so much idle time.
NO_RESPONSE_SECONDS = 30
# Some requests wait for a heartbeat of each broker. The limit keeps a slow host from adding their cost again and again.
HEARTBEAT_ROUNDS_MAX = 2
KEPT_RESPONSE_BYTES = 64 << 10
RECEIVE_BUFFER = bytearray(1 << 20)


@dataclass
class Load:
    """One request for each client, or a command."""

    requests: Sequence[bytes] = ()
    is_http: bool = False
    logs_in: bool = False
    reads_responses: bool = True
    waits: bool = False
    # A Kafka request that is sent when all clients wait.
    change: bytes = b""
    command: Sequence[str] = ()


@dataclass
class Cost:
    cpu_ms: float = 0
    stall_ms: float = 0
    memory_mb: float = 0
    response_bytes: int = 0
    # The beginning of the first client's response, or the exit status of the command.
    response: bytes = b""
    exit_status: int | None = None
    is_cut_short: bool = False


def read_proc(path: str) -> bytes:
    """Empty if the process or thread has ended."""
    try:
        with open(f"/proc/{path}", "rb", buffering=0) as file:
            return file.read(4096)
    except (FileNotFoundError, ProcessLookupError):
        return b""


def memory_mb(pid: int, key: bytes) -> float:
    kilobytes = read_proc(f"{pid}/status").partition(key + b":")[2].split(maxsplit=1)
    return int(kilobytes[0]) / 1024 if kilobytes else 0


def process_cpu_ms(pid: int) -> float:
    # This is the clock that clock_getcpuclockid returns.
    return time.clock_gettime(~pid << 3 | 2) * 1000


def thread_ids(pid: int) -> list[int]:
    return sorted(map(int, os.listdir(f"/proc/{pid}/task")))


def is_working(pid: int) -> bool:
    """Whether a thread runs, waits for a core, or waits for the disk."""
    states = (read_proc(f"{pid}/task/{thread}/stat").rpartition(b") ")[2][:1] for thread in thread_ids(pid))
    return any(state in (b"R", b"D") for state in states)


def connect(port: int, is_slow: bool = False) -> socket.socket:
    connection = socket.socket()
    # A reset leaves no port in TIME_WAIT.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    if is_slow:
        # Otherwise the kernel takes megabytes of each response on loopback.
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 536)
    connection.connect(("127.0.0.1", port))
    return connection


def worker_clock(pid: int) -> Callable[[], float]:
    """The CPU time of the only worker of the quorum, in milliseconds."""
    # Blocking threads have the same name, and start later.
    worker = next(it for it in thread_ids(pid) if read_proc(f"{pid}/task/{it}/comm").startswith(b"tokio"))
    return lambda: int(read_proc(f"{pid}/task/{worker}/schedstat").partition(b" ")[0] or 0) / 1e6


class Probe:
    def __init__(self, cluster: Cluster) -> None:
        self.worker_ms, self.socket = worker_clock(cluster.pid), connect(cluster.kafka_port)
        self.socket.sendall(BROKER_REQUEST)
        self.socket.recv(4096)
        self.is_pending, self.start_ms, self.stall_ms = False, self.worker_ms(), 0.0

    def sample(self) -> None:
        # The CPU time is read before the socket, so it was used before the answer.
        worker_ms = self.worker_ms()
        if self.is_pending:
            try:
                self.socket.recv(4096, socket.MSG_DONTWAIT)
                self.is_pending = False
            except BlockingIOError:
                self.stall_ms = max(self.stall_ms, worker_ms - self.start_ms)
        if not self.is_pending and worker_ms >= self.start_ms + PROBE_INTERVAL_MS:
            self.send()

    def send(self) -> None:
        self.socket.sendall(PROBE)
        self.is_pending, self.start_ms = True, self.worker_ms()


class Client:
    def __init__(self, connection: socket.socket, request: bytes, is_http: bool) -> None:
        connection.setblocking(False)
        self.socket, self.unsent, self.is_http = connection, memoryview(request), is_http
        self.response, self.response_bytes = b"", 0

    def send(self) -> None:
        try:
            self.unsent = self.unsent[self.socket.send(self.unsent) :]
        except BlockingIOError:
            pass
        except ConnectionError:
            self.unsent = self.unsent[:0]

    def receive(self) -> bool:
        """Returns whether the response is complete. An HTTP response ends with its connection."""
        try:
            count = self.socket.recv_into(RECEIVE_BUFFER)
        except BlockingIOError:
            return False
        except ConnectionError:
            return True
        self.response += RECEIVE_BUFFER[: min(count, KEPT_RESPONSE_BYTES - len(self.response))]
        self.response_bytes += count
        has_frame = self.response_bytes >= 4 + int.from_bytes(self.response[:4], "big")
        return count == 0 or (has_frame and not self.is_http)


class Measurement:
    def __init__(self, cluster: Cluster, load: Load, resources: ExitStack) -> None:
        self.cluster, self.load, self.resources, self.cost = cluster, load, resources, Cost()
        self.poller = resources.enter_context(select.epoll())
        self.probe = Probe(cluster)
        resources.enter_context(self.probe.socket)
        self.clients = [Client(self.open_connection(), request, load.is_http) for request in load.requests]
        self.heartbeat_rounds, self.has_background_work = 0, False
        self.unfinished: dict[int, Client] = {}
        self.command: subprocess.Popen[bytes] | None = None
        self.start_ms = self.command_ms = self.command_mb = 0.0

    def open_connection(self) -> socket.socket:
        cluster, load = self.cluster, self.load
        port = cluster.http_port if load.is_http else cluster.login_port if load.logs_in else cluster.kafka_port
        connection = self.resources.enter_context(connect(port, not load.reads_responses))
        if load.logs_in:
            cluster.log_in(connection)
        return connection

    def run(self) -> Cost:
        cluster, pid = self.cluster, self.cluster.pid
        self.start_ms = process_cpu_ms(pid)
        self.watch(0)
        if not cluster.is_used:
            cluster.is_used, cluster.start_memory = True, memory_mb(pid, b"VmRSS")
        with open(f"/proc/{pid}/clear_refs", "w") as file:
            file.write("5")  # The peak of the resident memory begins again.
        self.start_ms, self.cost, self.probe.stall_ms = process_cpu_ms(pid), Cost(), 0
        self.start_load()
        self.watch(IDLE_SECONDS if self.load.waits or not self.load.reads_responses else NO_RESPONSE_SECONDS)
        if self.load.change and not self.cost.is_cut_short:
            connection = self.resources.enter_context(connect(cluster.kafka_port))
            self.start_client(Client(connection, self.load.change, is_http=False))
            self.watch(IDLE_SECONDS)
        self.cost.response = self.clients[0].response if self.clients else b""
        self.cost.response_bytes = sum(client.response_bytes for client in self.clients)
        return self.cost

    def start_load(self) -> None:
        if self.load.command:
            with open(self.cluster.folder / "command.log", "wb") as log:
                self.command = subprocess.Popen(self.load.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            self.resources.enter_context(self.command)
            self.resources.callback(self.command.kill)
        # The requests of all clients arrive together, however slowly this program runs.
        are_several = len(self.clients) > 1
        if are_several:
            os.kill(self.cluster.pid, signal.SIGSTOP)
        for client in self.clients:
            self.start_client(client)
        if are_several:
            os.kill(self.cluster.pid, signal.SIGCONT)
        if not self.probe.is_pending:
            self.probe.send()

    def start_client(self, client: Client) -> None:
        client.send()
        self.unfinished[client.socket.fileno()] = client
        self.poller.register(client.socket, self.events_of(client))

    def events_of(self, client: Client) -> int:
        return (select.EPOLLIN if self.load.reads_responses else 0) | (select.EPOLLOUT if client.unsent else 0)

    def watch(self, idle_seconds: float) -> None:
        """Returns when the node is idle, and all responses have arrived or `idle_seconds` have passed."""
        active_at, active_ms = time.monotonic(), 0.0
        while not self.cost.is_cut_short:
            has_events = self.serve_clients()
            self.sample()
            is_waiting = bool(self.unfinished) or self.command is not None
            if is_waiting:
                active_ms = self.cost.cpu_ms
            elif self.cost.cpu_ms > active_ms + BACKGROUND_MS_MAX and not self.probe.is_pending:
                self.has_background_work = True
                return
            if has_events or self.probe.is_pending or self.is_any_process_working():
                active_at = time.monotonic()
            elif not is_waiting or (self.command is None and time.monotonic() > active_at + idle_seconds):
                return
            elif time.monotonic() > active_at + IDLE_SECONDS and self.heartbeat_rounds < HEARTBEAT_ROUNDS_MAX:
                self.heartbeat_rounds += self.cluster.send_heartbeats()

    def is_any_process_working(self) -> bool:
        """A command that still starts must not use up the rounds of heartbeats that its request will wait for."""
        return is_working(self.cluster.pid) or (self.command is not None and is_working(self.command.pid))

    def serve_clients(self) -> bool:
        events = self.poller.poll(SAMPLE_INTERVAL_SECONDS)
        for descriptor, _ in events:
            client = self.unfinished[descriptor]
            if client.unsent:
                client.send()
                self.poller.modify(descriptor, self.events_of(client))
            if client.receive():
                self.poller.unregister(descriptor)
                del self.unfinished[descriptor]
        return bool(events)

    def sample(self) -> None:
        cost, cluster = self.cost, self.cluster
        cluster.node.check_alive()
        self.probe.sample()
        if self.command is not None:
            self.command_ms = process_cpu_ms(self.command.pid)
            self.command_mb = max(self.command_mb, memory_mb(self.command.pid, b"VmHWM"))
            cost.exit_status = self.command.poll()
            if cost.exit_status is not None:
                self.command = None
        cost.stall_ms = self.probe.stall_ms
        cost.cpu_ms = process_cpu_ms(cluster.pid) - self.start_ms + self.command_ms
        if cluster.is_used:
            # The allocator keeps freed memory, so the growth since the start of this case would show too little.
            cost.memory_mb = max(memory_mb(cluster.pid, b"VmHWM") - cluster.start_memory, self.command_mb)
        cost.is_cut_short = cost.cpu_ms > CPU_MS_MAX or cost.stall_ms > STALL_MS_MAX or cost.memory_mb > MEMORY_MB_MAX


def measure(cluster: Cluster, load: Load) -> Cost:
    with ExitStack() as resources:
        measurement = Measurement(cluster, load, resources)
        cost = measurement.run()
    if cost.is_cut_short or measurement.has_background_work:
        cluster.stop()
    return cost
