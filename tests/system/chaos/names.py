"""Tests controllers whose host names do not resolve at first, and then share one name. Run by `scripts/suites/names`.

In a mount namespace with its own hosts file, three controllers are found through one bootstrap name that resolves to
all their addresses, like a headless Kubernetes service. Until their names resolve, each logs once what it waits for.
"""

import base64
import os
import struct
import subprocess
import tempfile
import time
import urllib.error

from harness import frames
from harness.cluster import Cluster
from harness.mounts import mount_file
from harness.node import format_storage, random_cluster_id

TIMEOUT_SECONDS = 60
KAFKA_PORT, HTTP_PORT = 19393, 15012
REMOVE_RAFT_VOTER = 81
IDS = (1, 2, 3)


def address(id):
    return f"127.0.0.9{id}"


class NamedCluster(Cluster):
    """Its nodes reach each other by the names in a hosts file of its own."""

    def __init__(self, folder, settings):
        super().__init__(folder, random_cluster_id(), {id: f"{address(id)}:{KAFKA_PORT}" for id in IDS})
        self.http = {id: f"{address(id)}:{HTTP_PORT}" for id in IDS}
        self.settings = settings
        # Of the names by which the others reach each node.
        self.prefix = "ctl"
        self.hosts = os.path.join(folder, "hosts")
        self.write_hosts({})
        mount_file(self.hosts, "/etc/hosts")

    def write_hosts(self, names):
        with open(self.hosts, "w") as file:
            file.write("127.0.0.1 localhost\n" + "".join(f"{at} {name}\n" for name, at in names))

    def write_config(self, id):
        advertised = f"CONTROLLER://{self.prefix}-{id}.example:{KAFKA_PORT}"
        properties = {"controller.quorum.voters": None, "advertised.listeners": advertised} | self.settings
        return self.write(str(id), self.controller_properties(id) | properties)

    def format(self, id, how):
        format_storage(self.write_config(id), self.id, how)

    def start(self, id, *more):
        self.controllers[id] = self.new_node(id, self.write_config(id), *more)
        self.controllers[id].start(wait=False)

    def stop(self, id):
        self.controllers[id].stop(TIMEOUT_SECONDS)

    def count_in_log(self, id, text):
        return sum(text in line for line in self.controllers[id].output().splitlines())

    def get(self, id, path):
        return self.http_json(id, path, seconds=5)

    def wait(self, id, what, condition):
        end, last = time.monotonic() + TIMEOUT_SECONDS, None
        while time.monotonic() < end:
            try:
                if condition():
                    return
            except urllib.error.HTTPError as error:
                last = error.read().decode()
            except OSError as error:
                last = error
            time.sleep(0.1)
        raise SystemExit(f"it never comes true that {what}: {last}; see {self.controllers[id].log}")

    def wait_ready(self, id):
        self.wait(id, f"node {id} is ready", lambda: self.get(id, "/readyz"))

    def end(self):
        for id in self.running(self.controllers):
            self.stop(id)
        subprocess.run(["umount", "/etc/hosts"], check=True)


def names_that_come_late(folder):
    voters = ",".join(f"{id}@ctl-{id}.example:{KAFKA_PORT}" for id in IDS)
    cluster = NamedCluster(folder, {"controller.quorum.voters": voters})
    for id in IDS:
        cluster.start(id, "--cluster-id", cluster.id)
    for id in IDS:
        cluster.wait(id, f"node {id} says what it waits for", lambda id=id: cluster.count_in_log(id, "waiting to create the quorum"))
    time.sleep(10)
    told = [cluster.count_in_log(id, "waiting to create the quorum") for id in IDS]
    assert told == [1, 1, 1], f"it is said so often: {told}"
    cluster.write_hosts([(f"ctl-{id}.example", address(id)) for id in IDS])
    for id in IDS:
        cluster.wait_ready(id)
    cluster.end()


def one_name_for_all(folder):
    settings = {"controller.quorum.auto.join.enable": "true", "controller.quorum.bootstrap.servers": f"ctl.example:{KAFKA_PORT}"}
    cluster = NamedCluster(folder, settings)
    own = [(f"ctl-{id}.example", address(id)) for id in IDS]
    cluster.write_hosts(own + [("ctl.example", address(id)) for id in IDS])
    for id in IDS:
        cluster.format(id, "--standalone" if id == 1 else "--no-initial-controllers")
        cluster.start(id)
        cluster.wait_ready(id)
    voters = lambda: {voter["id"]: voter["directory_id"] for voter in cluster.get(2, "/v1/quorum")["voters"]}
    cluster.wait(2, "all vote", lambda: len(voters()) == 3)
    # As a hook does before a pod stops; it has to find its way back by that name, of which one address is its own.
    identity = struct.pack(">i", 1) + base64.urlsafe_b64decode(voters()[1] + "==")
    body = frames.text(cluster.id) + identity + frames.TAGS

    def remove():
        connection = frames.Connection(f"{address(2)}:{KAFKA_PORT}", TIMEOUT_SECONDS)
        with connection.socket:
            return connection.call(REMOVE_RAFT_VOTER, 0, body).take("ih")[1] == 0

    cluster.wait(2, "node 1 is taken out", remove)
    cluster.stop(1)
    cluster.start(1)
    cluster.wait(2, "node 1 votes again", lambda: len(voters()) == 3)
    cluster.wait_ready(1)
    # When all have got other names, they find each other by that one.
    for id in IDS:
        cluster.stop(id)
    cluster.prefix = "new"
    cluster.write_hosts([(name, address(id)) for id in IDS for name in (f"new-{id}.example", "ctl.example")])
    for id in IDS:
        cluster.start(id)
    for id in IDS:
        cluster.wait_ready(id)
    cluster.end()


def main():
    for case in [names_that_come_late, one_name_for_all]:
        with tempfile.TemporaryDirectory() as folder:
            case(folder)
        print(f"{case.__name__}: well", flush=True)


if __name__ == "__main__":
    main()
