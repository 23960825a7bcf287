"""The client listener of a stand-in broker: it reports a configuration file and sizes, and passes other requests to a controller."""

import socket
import struct
import threading
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer
from typing import BinaryIO

from harness import frames

DESCRIBE_CONFIGS = 32
DESCRIBE_LOG_DIRS = 35
BROKER_RESOURCE = 4
STATIC_BROKER_CONFIG = 4


def read_frame(stream: BinaryIO) -> bytes:
    """With its length."""
    length = stream.read(4)
    if len(length) < 4:
        raise ConnectionError("the connection was closed")
    return length + stream.read(struct.unpack(">i", length)[0])


def configs_response(file: dict[str, str]) -> bytes:
    """The body of a DescribeConfigs response of version 4."""
    configs = []
    for name, value in file.items():
        pair = frames.text(name) + frames.text(value)
        synonyms = frames.array([pair + bytes([STATIC_BROKER_CONFIG]) + frames.TAGS])
        configs.append(pair + bytes([1, STATIC_BROKER_CONFIG, 0]) + synonyms + b"\0" + frames.text(None) + frames.TAGS)
    result = bytes(2) + frames.text(None) + bytes([BROKER_RESOURCE]) + frames.text("") + frames.array(configs)
    return bytes(4) + frames.array([result + frames.TAGS]) + frames.TAGS


def log_dirs_response(sizes: dict[str, int]) -> bytes:
    """The body of a DescribeLogDirs response of version 4: partition 0 of each topic, on 10 GB of which 6 GB are free."""
    topics = [
        frames.text(name) + frames.array([struct.pack(">iqq?", 0, size, 0, False) + frames.TAGS]) + frames.TAGS
        for name, size in sizes.items()
    ]
    directory = bytes(2) + frames.text("/data") + frames.array(topics) + struct.pack(">qq", 10**10, 6 * 10**9) + frames.TAGS
    return bytes(6) + frames.array([directory]) + frames.TAGS


def listen(controller: str, file: dict[str, str], sizes: dict[str, int]) -> str:
    """Serves on a free port until this process ends, and returns the address."""
    host, port = controller.split(":")
    bodies = {DESCRIBE_CONFIGS: configs_response({"process.roles": "broker", **file}), DESCRIBE_LOG_DIRS: log_dirs_response(sizes)}

    class Handler(StreamRequestHandler):
        def handle(self) -> None:
            with suppress(OSError), socket.create_connection((host, int(port))) as upstream:
                responses = upstream.makefile("rb")
                while True:
                    request = read_frame(self.rfile)
                    if body := bodies.get(struct.unpack(">h", request[4:6])[0]):
                        response = request[8:12] + frames.TAGS + body
                        self.wfile.write(struct.pack(">i", len(response)) + response)
                    else:
                        upstream.sendall(request)
                        self.wfile.write(read_frame(responses))

    server = ThreadingTCPServer(("127.0.0.1", 0), Handler)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"127.0.0.1:{server.server_address[1]}"
