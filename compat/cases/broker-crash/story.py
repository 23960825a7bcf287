"""Two stock brokers lose their connections to the controller, first through a proxy that resets them, then by a crash."""

import asyncio
import json
import os
import random
import re
import socket
import struct
import threading
import time

from confluent_kafka import Producer

from harness import clients, ports
from harness.progress import note, say, until
from harness.stock import StockCluster

RESETS = int(os.environ["RESETS"])
# A broker needs up to 0.4 s to connect again. Resets come before that, and after it.
PAUSE_SECONDS_MAX = 0.6
PARTITIONS = 6
# Longer than a crash may go unnoticed, and much shorter than a session.
FROZEN_SECONDS = 4
# On an idle machine it is 0.2 s. Sessions take 15 s.
FENCED_WITHIN_SECONDS = 5


class Proxy(threading.Thread):
    """Passes on what clients and a controller send each other."""

    def __init__(self, to: int) -> None:
        super().__init__(daemon=True)
        self.to, self.port, self.loop = to, ports.take(), asyncio.new_event_loop()
        # Both ends of the connections by the id of the broker, which is the end of its client id.
        self.ends: dict[int, list[asyncio.StreamWriter]] = {}

    def run(self) -> None:
        self.server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", self.port))
        self.loop.run_forever()

    def stop_listening(self) -> None:
        async def close() -> None:
            self.server.close()

        asyncio.run_coroutine_threadsafe(close(), self.loop).result()

    async def serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        try:
            responses, server = await asyncio.open_connection("127.0.0.1", self.to)
        except OSError:
            client.transport.abort()
            return
        first = await requests.read(65536)
        name = re.search(rb"(\d+)$", first[14 : 14 + int.from_bytes(first[12:14])])
        if name:
            self.ends.setdefault(int(name[1]), []).extend([client, server])
        server.write(first)
        await asyncio.gather(self.copy(requests, server), self.copy(responses, client))

    @staticmethod
    async def copy(source: asyncio.StreamReader, to: asyncio.StreamWriter) -> None:
        try:
            while data := await source.read(65536):
                to.write(data)
                await to.drain()
        except OSError:
            pass  # one of them was reset
        to.close()

    def reset(self, broker: int) -> int:
        """Resets all connections of this broker on both sides, and gives back how many there were."""
        return asyncio.run_coroutine_threadsafe(self.reset_here(broker), self.loop).result()

    async def reset_here(self, broker: int) -> int:
        ends = [end for end in self.ends.pop(broker, []) if not end.is_closing()]
        for end in ends:
            end.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            end.transport.abort()
        return len(ends) // 2


class Gaps(threading.Thread):
    """A producer that waits for all acknowledgements, with one record in flight for each partition.

    A broker answers the requests of a connection one after another. With more records in flight than it keeps up
    with, the request for the new leaders would wait behind them for seconds."""

    def __init__(self, servers: str) -> None:
        super().__init__(daemon=True)
        self.producer = Producer({"bootstrap.servers": servers, "acks": "all", "linger.ms": 0, **clients.QUIET})
        self.acknowledged = [time.monotonic()] * PARTITIONS
        self.longest, self.wait_for_progress = 0.0, True

    def run(self) -> None:
        idle = set(range(PARTITIONS))

        def delivered(partition: int, error: object) -> None:
            idle.add(partition)
            if error is None:
                now = time.monotonic()
                self.longest = max(self.longest, now - self.acknowledged[partition])
                self.acknowledged[partition] = now

        while self.wait_for_progress:
            while idle:
                it = idle.pop()
                self.producer.produce(
                    "orders", b"x", partition=it, on_delivery=lambda error, _, it=it: delivered(it, error)
                )
            time.sleep(0.01)
            self.producer.poll(0)
        self.producer.flush(60)


def get(cluster: StockCluster, path: str) -> str:
    return cluster.http_text(3001, path)


def fenced(cluster: StockCluster) -> dict[str, int]:
    """How many brokers were fenced, by reason."""
    found = re.findall(r'(?m)^yakt_brokers_fenced_total\{reason="(\w+)"\} (\d+)', get(cluster, "/metrics"))
    return {reason: int(count) for reason, count in found}


def add_controller(cluster: StockCluster) -> Proxy:
    """Clients and brokers are told the address of the proxy."""
    behind = ports.take()
    proxy = Proxy(behind)
    proxy.start()
    at = cluster.controller_addresses[3001] = cluster.at_controllers = cluster.at_start = f"127.0.0.1:{proxy.port}"
    listeners = {"listeners": f"CONTROLLER://127.0.0.1:{behind}", "advertised.listeners": f"CONTROLLER://{at}"}
    cluster.declare_controller(3001, cluster.common() | listeners).start()
    return proxy


def resets(cluster: StockCluster, proxy: Proxy) -> None:
    dice, closed = random.Random(1), 0
    for _ in range(RESETS):
        closed += proxy.reset(dice.choice([1, 2]))
        time.sleep(dice.uniform(0, PAUSE_SECONDS_MAX))
    note(f"{closed} connections were reset")
    assert closed >= RESETS, f"only {closed} connections were reset"
    say(f"{RESETS} resets of living brokers, fenced: {sum(fenced(cluster).values())}")


def freeze(cluster: StockCluster) -> None:
    cluster.brokers[1].pause()
    time.sleep(FROZEN_SECONDS)
    say(f"SIGSTOP for {FROZEN_SECONDS} s, fenced: {sum(fenced(cluster).values())}")
    cluster.brokers[1].resume()


def remove_proxy(cluster: StockCluster, proxy: Proxy) -> None:
    """The controller restarts on the port of the proxy.

    It detects a crash only if two connections of the broker close within 50 ms. On a busy host the proxy can take
    longer than that to pass on the end of one of them."""
    proxy.stop_listening()
    cluster.controllers[3001].terminate()
    listeners = {"listeners": f"CONTROLLER://127.0.0.1:{proxy.port}"}
    cluster.declare_controller(3001, cluster.common() | listeners).start()
    until("both brokers have sent heartbeats", lambda: cluster.http_json(3001, "/v1/health")["status"] == "healthy")


def crash(cluster: StockCluster) -> None:
    gaps = Gaps(cluster.at_brokers)
    gaps.start()
    time.sleep(3)
    before = gaps.longest
    begin = time.monotonic()
    cluster.brokers[1].kill()
    until("the crashed broker is fenced", lambda: fenced(cluster)["process_ended"] == 1, FENCED_WITHIN_SECONDS)
    note(f"fenced {time.monotonic() - begin:.3f} s after kill -9")
    leaders = until(
        "all partitions are led", lambda: all(gaps.acknowledged[it] > begin + 0.5 for it in range(PARTITIONS))
    )
    gaps.wait_for_progress = False
    gaps.join()
    note(f"longest time without writes to a partition: {gaps.longest:.3f} s, before the crash {before:.3f} s")
    say(f"kill -9: fenced long before its session ends, and all partitions take writes: {leaders}")
    because = {entry["because"] for entry in json.loads(get(cluster, "/v1/audit?action=broker.fence"))["entries"]}
    say(f"the audit says: {', '.join(map(str, because))}")


def comes_back(cluster: StockCluster, how: str) -> None:
    """A broker that starts at once is not taken for a second one with its id."""
    log = cluster.controllers[3001].log
    cluster.brokers[1].start()
    cluster.await_brokers()
    with open(log, errors="replace") as file:
        say(f"{how}, and started at once: refused {file.read().count('DuplicateBrokerRegistration')} times")


with StockCluster("crash", controllers=1, brokers=2) as cluster:
    proxy = add_controller(cluster)
    for id in cluster.broker_addresses:
        cluster.add_broker(id, wait=False)
    cluster.await_brokers()
    clients.create_topic(cluster.at_brokers, "orders", PARTITIONS, min_insync_replicas=1)
    clients.create_topic(cluster.at_brokers, "account", 2, min_insync_replicas=1)
    verifier = clients.RecordVerifier(cluster.at_brokers, "account")
    resets(cluster, proxy)
    freeze(cluster)
    remove_proxy(cluster, proxy)
    crash(cluster)
    verifier.wait_for_progress()
    say(f"records lost, repeated or out of order: {verifier.close()}")
    comes_back(cluster, "killed")
    cluster.brokers[1].terminate()
    comes_back(cluster, "stopped in order")
    cluster.check_brokers()
