"""Writes numbered records with acks=all until SIGTERM, and prints how many. It fails at the first one that is not acknowledged.

usage: steady_producer.py TOPIC CLIENT.properties
"""

import signal
import sys
import threading

from confluent_kafka import KafkaError, Message, Producer
from records import settings

PAUSE_SECONDS = 0.02
# The client repeats a request for this long. Brokers need no controller for a write, so no record should wait at all.
TIMEOUT_SECONDS = 30


def main(topic: str, login: str) -> None:
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    producer = Producer({**settings([login]), "acks": "all", "message.timeout.ms": TIMEOUT_SECONDS * 1000})
    latencies: list[float] = []

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error:
            raise SystemExit(f"{message.value()!r} was not acknowledged: {error}")
        latencies.append(message.latency() or 0)

    sent = 0
    while not stop.wait(PAUSE_SECONDS):
        producer.produce(topic, f"record {sent}", key=str(sent), on_delivery=on_delivery)
        sent += 1
        producer.poll(0)
    producer.flush()
    print(f"{sent} records were acknowledged, the slowest after {max(latencies):.1f} s")


if __name__ == "__main__":
    main(*sys.argv[1:])
