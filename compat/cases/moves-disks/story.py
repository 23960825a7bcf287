"""Brokers on small file systems in memory, whose listener for the controller needs SASL_SSL.

Broker 1 is in rack a, broker 2 in rack b. Rack c has brokers 3, 4 with a small disk, and 5 with two directories.
"""

import glob
import os
import re
import shutil
import subprocess

from harness import clients, ports
from harness.certificates import Authority
from harness.moves_cluster import BROKER, MB, MovesCluster
from harness.progress import note, say, until
from harness.secured_cluster import PLAIN

DISKS = {4: [20 * MB], 5: [200 * MB, 20 * MB]}


def mount(cluster: MovesCluster, id: int) -> list[str]:
    paths = [f"{cluster.disk(id)}-{number}" for number in range(len(DISKS[id]))]
    for path, size in zip(paths, DISKS[id]):
        os.makedirs(path)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], check=True)
    return paths


def start(cluster: MovesCluster, authority: Authority, id: int, **more: object) -> None:
    secure = {
        "listeners": f"PLAINTEXT://{cluster.broker_addresses[id]},SECURE://127.0.0.1:{ports.take()}",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL",
        "listener.name.secure.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.secure.plain.sasl.jaas.config": f'{PLAIN} user_yakt="secret";',
        "listener.name.secure.ssl.keystore.type": "PEM",
        "listener.name.secure.ssl.keystore.location": authority.sign(f"broker-{id}", "/CN=broker"),
        "broker.rack": "abccc"[id - 1],
        "metadata.log.dir": f"{cluster.disk(id)}-metadata",
    }
    cluster.add_broker(id, wait=False, **(BROKER | secure | more))


def log_in_with(cluster: MovesCluster, authority: Authority, password: str) -> None:
    properties = {
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{PLAIN} username="yakt" password="{password}";',
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority.file,
    }
    cluster.write("client", properties)
    cluster.controllers[3001].terminate()
    cluster.controllers[3001].start()
    cluster.wait_for_leader()


def is_within_limit(path: str) -> bool:
    usage = shutil.disk_usage(path)
    note(f"{path}: {usage}")
    return usage.used <= usage.total * 0.8


def logins_and_racks(cluster: MovesCluster, authority: Authority) -> None:
    log_in_with(cluster, authority, "wrong")
    plan = cluster.report("rebalance")
    say(f"with a wrong password: {plan['bytes_left']} bytes; {plan['notes'][0].split('). ')[-1]}")
    log_in_with(cluster, authority, "secret")
    plan = cluster.report("rebalance")
    notes = [it for it in plan["notes"] if "stay uneven" not in it]
    say(f"with the right one: {[round(it['bytes'] / MB) for it in plan['brokers']]} MB; notes: {notes}")
    refused = cluster.run("decommission", "2", "--yes")
    # The largest partitions are named first, and their sizes differ by chance.
    obstacle = re.sub(r"large-\d+", "large-N", refused.stdout.splitlines()[1].strip())
    say(f"the only broker of a rack, status {refused.returncode}: {obstacle}")
    say(f"  the state is {cluster.ask('/v1/moves')['state']}")


def small_disks(cluster: MovesCluster, small: str, directories: list[str]) -> None:
    cluster.command("rebalance", "--yes")
    cluster.await_state("idle")
    counts = [len(cluster.partitions(f"broker={id}")) for id in (1, 2, 3, 4, 5)]
    note(f"replicas: {counts}")
    say(f"after a rebalance, no partition has lost a rack: {counts[:2] == [24, 24]}")
    say(f"  the small disk has replicas, fewer than by count: {0 < counts[3] < 8}; at most 80% full: {is_within_limit(small)}")
    logs = [len(glob.glob(f"{it}/large-*")) for it in directories]
    say(f"  of two directories, the broker also chose the small one: {abs(logs[0] - logs[1]) <= 1 <= logs[1]}")
    say(f"  it is at most 80% full: {is_within_limit(directories[1])}")


def cordoned(cluster: MovesCluster, small: str, directories: list[str]) -> None:
    for id in (3, 4):
        clients.alter(cluster.servers(), "BROKER", str(id), "cordoned.log.dirs", "*")
    cluster.command("decommission", "3,4", "--force", "--yes")
    until("it rests", lambda: cluster.await_state("blocked")["partitions_moving"] == 0)
    reasons = cluster.ask("/v1/moves")["reasons"]
    say(f"two cordoned brokers are decommissioned; blocked by space: {'yakt.moves.disk.max.percent' in reasons[0]}")
    say(f"  all disks are at most 80% full: {all(map(is_within_limit, [small, *directories]))}")
    clients.alter(cluster.servers(), "BROKER", "5", "cordoned.log.dirs", directories[1])
    cluster.await_state("empty")
    say(f"with the small directory cordoned, broker 5 has {len(cluster.partitions('broker=5'))} replicas")
    say(f"  records: {sum(map(len, clients.read_all(cluster.servers(), 'large').values()))}")
    cluster.check_no_throttle()


def main() -> None:
    with MovesCluster("disks", controllers=1, brokers=5) as cluster:
        authority = Authority(os.path.join(cluster.folder, "certificates"))
        client = os.path.join(cluster.folder, "client.properties")
        cluster.add_controllers(yakt_moves_client_config=client, yakt_moves_disk_max_percent=80)
        for id in (1, 2, 3):
            start(cluster, authority, id)
        cluster.await_brokers()
        cluster.fill("large", [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 8, 3 * MB)
        (small,), directories = mount(cluster, 4), mount(cluster, 5)
        start(cluster, authority, 4, log_dirs=small)
        start(cluster, authority, 5, log_dirs=",".join(directories))
        cluster.await_brokers()
        logins_and_racks(cluster, authority)
        small_disks(cluster, small, directories)
        cordoned(cluster, small, directories)
        cluster.check_brokers()


main()
