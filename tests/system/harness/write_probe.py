"""Finds out when a quorum of YAKt nodes or of Apache's controllers acknowledges writes."""

import random
import struct
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable

from harness import frames, topic_requests

# The caller creates this topic. Each write changes its configuration.
TOPIC = "probe"
KEY = "leader.replication.throttled.replicas"
PAUSE_SECONDS = 0.25
# The next write begins after this time without an answer, on another connection.
PATIENCE_SECONDS = 0.25
ANSWER_SECONDS = 15
# Random numbers in a value of more than one packet, also if it is compressed.
LARGE_VALUE_ENTRIES = 300


class WriteProbe:
    """Writes to every controller again and again. A write that hangs does not delay the next one, so the time without an
    acknowledgement depends on the controllers, and not on a timeout of this client.

    `on_attempt` is called when a write begins. `on_acknowledged` gets the monotonic time at which a successful one began."""

    def __init__(
        self,
        addresses: Iterable[str],
        on_acknowledged: Callable[[float], None],
        on_attempt: Callable[[], None] = lambda: None,
        *,
        is_large: bool = False,
        pause_seconds: Callable[[], float] = lambda: PAUSE_SECONDS,
    ) -> None:
        self.on_acknowledged, self.on_attempt, self.pause_seconds = on_acknowledged, on_attempt, pause_seconds
        self.entries = LARGE_VALUE_ENTRIES if is_large else 1
        self.is_stopped, self.lock = False, threading.Lock()
        self.threads = [threading.Thread(target=self.write_to, args=[it], daemon=True) for it in addresses]

    def start(self) -> None:
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        """Neither callback is called after this."""
        with self.lock:
            self.is_stopped = True

    def report(self, callback: Callable[..., None], *arguments: float) -> None:
        with self.lock:
            if not self.is_stopped:
                callback(*arguments)

    def write_to(self, address: str) -> None:
        idle_connections: deque[frames.Connection] = deque(maxlen=1)
        while not self.is_stopped:
            connection = idle_connections.pop() if idle_connections else None
            write = threading.Thread(target=self.write, args=[address, connection, idle_connections], daemon=True)
            write.start()
            write.join(PATIENCE_SECONDS)
            time.sleep(self.pause_seconds())

    def write(self, address: str, connection: frames.Connection | None, idle: deque[frames.Connection]) -> None:
        # A value that the topic has already would be acknowledged without a record.
        value = ",".join(f"{random.getrandbits(30)}:{random.getrandbits(30)}" for _ in range(self.entries))
        self.report(self.on_attempt)
        begun = time.monotonic()
        try:
            connection = connection or frames.Connection(address, ANSWER_SECONDS)
            error = topic_requests.set_config(connection, TOPIC, KEY, value)
        except (OSError, struct.error):
            if connection:
                connection.socket.close()
            return
        idle.append(connection)
        if error == 0:
            self.report(self.on_acknowledged, begun)
