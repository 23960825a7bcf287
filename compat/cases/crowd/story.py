"""Many who fetch at the end of the log, some who never read, and one who only wants an answer."""

import collections
import os
import struct
import threading
import time

from harness import frames, observer
from harness.progress import until

ADDRESS = os.environ["CONTROLLER"]
CONNECTIONS, EACH, WAIT_MS = 400, 25, 100
# A machine that does much else answers late, too, but not as late as one that answers the crowd first.
SOON_SECONDS = 30


def fetch(epoch, offset, wait_ms):
    partition = struct.pack(">iiqiqi", 0, epoch, offset, 0 if offset == 0 else epoch, -1, 1 << 20) + frames.TAGS
    topic = observer.METADATA_TOPIC_ID + frames.array([partition]) + frames.TAGS
    body = struct.pack(">iiibii", wait_ms, 0, 1 << 20, 0, 0, -1)
    body += frames.array([topic]) + frames.array([]) + frames.text("") + frames.TAGS
    client = b"crowd"
    header = struct.pack(">hhih", observer.FETCH, 17, 1, len(client)) + client + frames.TAGS
    return struct.pack(">i", len(header) + len(body)) + header + body


def answered(connection):
    """The error of one answer: of the whole, or else of the partition."""
    answer = frames.Reader(connection.receive(struct.unpack(">i", connection.receive(4))[0]))
    answer.take("i")
    answer.tags()
    _throttle, error, _session = answer.take("ihi")
    if error == 0 and answer.varint() == 2:
        answer.take("16s")
        answer.varint()
        _index, error = answer.take("ih")
    return error


class Bystander(threading.Thread):
    """Asks for the cluster id on a connection of its own, again and again."""

    def __init__(self):
        super().__init__(daemon=True)
        self.over, self.slowest, self.count = threading.Event(), 0, 0

    def run(self):
        connection = frames.Connection(ADDRESS)
        while not self.over.wait(0.05):
            begun = time.monotonic()
            try:
                frames.cluster_id(connection)
            finally:
                # No answer at all is the slowest of all.
                self.slowest = max(self.slowest, time.monotonic() - begun)
            self.count += 1


bystander = Bystander()
bystander.start()
_leader, epoch, end = until("the controller tells how it stands", lambda: observer.describe_quorum(ADDRESS))

begun = time.monotonic()
deaf = [frames.Connection(ADDRESS) for _ in range(20)]
for connection in deaf:
    connection.socket.sendall(fetch(epoch, 0, 0) * 50)

crowd = [frames.Connection(ADDRESS) for _ in range(CONNECTIONS)]
for connection in crowd:
    connection.socket.sendall(fetch(epoch, end, WAIT_MS) * EACH)
errors = collections.Counter(answered(connection) for connection in crowd for _ in range(EACH))
print(f"fetches: {CONNECTIONS * EACH}, answers by error: {dict(errors)}")

soon = max(SOON_SECONDS, (time.monotonic() - begun) / 3)
bystander.over.set()
bystander.join()
print(f"others were answered meanwhile: {bystander.count > 0}, soon: {bystander.slowest < soon}")
