"""A way to a controller on which some requests take long, as on a busy machine."""

import socket
import struct
import threading
import time
from collections.abc import Callable

from harness import ports
from harness.stock import StockCluster

# The seconds for which a request with this API key is held back.
Delay = Callable[[int], float]


def start(cluster: StockCluster, delay: Delay, *overrides: str) -> None:
    """Starts the only controller of this cluster behind a proxy, which has its address and runs in threads."""
    ((id, at),) = cluster.controller_addresses.items()
    behind = ports.take()
    cluster.declare_controllers()
    controller = cluster.controllers[id]
    for override in (f"listeners=CONTROLLER://127.0.0.1:{behind}", f"advertised.listeners=CONTROLLER://{at}", *overrides):
        controller.command += ["--override", override]
    listener = socket.create_server(("127.0.0.1", int(at.split(":")[1])))
    threading.Thread(target=accept, args=(listener, behind, delay), daemon=True).start()
    controller.start()
    cluster.wait_for_leader()


def accept(listener: socket.socket, controller_port: int, delay: Delay) -> None:
    while True:
        client, _ = listener.accept()
        try:
            server = socket.create_connection(("127.0.0.1", controller_port))
        except OSError:
            client.close()
            continue
        threading.Thread(target=pass_requests, args=(client, server, delay), daemon=True).start()
        threading.Thread(target=pass_responses, args=(client, server), daemon=True).start()


def pass_requests(client: socket.socket, server: socket.socket, delay: Delay) -> None:
    frames = client.makefile("rb")
    try:
        while len(head := frames.read(4)) == 4:
            body = frames.read(*struct.unpack(">i", head))
            time.sleep(delay(*struct.unpack_from(">h", body)))
            server.sendall(head + body)
        server.shutdown(socket.SHUT_WR)
    except OSError:
        server.close()


def pass_responses(client: socket.socket, server: socket.socket) -> None:
    try:
        while data := server.recv(65536):
            client.sendall(data)
        client.shutdown(socket.SHUT_WR)
    except OSError:
        client.close()
