"""Many brokers that fetch one snapshot at the same time."""

import asyncio
import socket
import struct

from harness import frames

FETCH_SNAPSHOT = 59
FIRST_BROKER_ID = 1_000
# controller.quorum.fetch.snapshot.max.bytes
CHUNK_BYTES = 1 << 20
# All fields of a response before the bytes of the snapshot fit into this.
HEAD_BYTES = 128
TRANSFER_SECONDS = 120


def fetch_all(connections: list[socket.socket], epoch: int, snapshot: tuple[int, int]) -> int:
    """Fetches the snapshot on every connection, and returns on how many of them all of it has arrived."""

    async def fetch_together() -> list[bool]:
        transfers = (Transfer(FIRST_BROKER_ID + number, it, epoch, snapshot).run() for number, it in enumerate(connections))
        return await asyncio.gather(*transfers)

    return sum(asyncio.run(fetch_together()))


class Transfer:
    def __init__(self, broker: int, connection: socket.socket, epoch: int, snapshot: tuple[int, int]) -> None:
        self.broker, self.connection, self.epoch, self.snapshot = broker, connection, epoch, snapshot
        connection.setblocking(False)

    async def run(self) -> bool:
        position, size = 0, 1
        try:
            async with asyncio.timeout(TRANSFER_SECONDS):
                while position < size:
                    size, length = await self.fetch_chunk(position)
                    position += length
        except OSError:
            return False
        return True

    async def fetch_chunk(self, position: int) -> tuple[int, int]:
        """Returns the size of the snapshot and of this chunk."""
        partition = struct.pack(">iiqi", 0, self.epoch, *self.snapshot) + frames.TAGS + struct.pack(">q", position) + frames.TAGS
        topic = frames.text("__cluster_metadata") + frames.array([partition]) + frames.TAGS
        header = struct.pack(">hhih", FETCH_SNAPSHOT, 1, 0, 0) + frames.TAGS
        request = header + struct.pack(">ii", self.broker, CHUNK_BYTES) + frames.array([topic]) + frames.TAGS
        await asyncio.get_running_loop().sock_sendall(self.connection, struct.pack(">i", len(request)) + request)
        response = frames.Reader(await self.receive_head(int.from_bytes(await self.receive_head(4), "big")))
        if response.take("9xh") != 0:
            raise ConnectionError("the request is refused")
        response.varint()
        response.text()
        response.varint()
        error, size = response.take("4xh13xq8x")
        if error != 0:
            raise ConnectionError(f"error {error}")
        return size, response.varint() - 1

    async def receive_head(self, size: int) -> bytes:
        """Reads so many bytes, and keeps only the first ones."""
        head = b""
        while size > 0:
            data = await asyncio.get_running_loop().sock_recv(self.connection, size)
            if not data:
                raise ConnectionError("the connection was closed")
            head, size = head + data[: HEAD_BYTES - len(head)], size - len(data)
            del data  # or each of the connections would hold its last piece while it waits
        return head
