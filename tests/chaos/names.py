"""Tests controllers whose host names do not resolve at first, and then share one name. Run by `scripts/suites/names`.

In a mount namespace with its own hosts file, three controllers are found through one bootstrap name that resolves to
all their addresses, like a headless Kubernetes service. Until their names resolve, each logs once what it waits for.
"""

import base64
import json
import os
import struct
import subprocess
import tempfile
import time
import urllib.error
import urllib.request

from harness import frames
from harness.mounts import mount_file

YAKT = os.environ["YAKT"]
PATIENCE_SECONDS = 60
KAFKA_PORT, HTTP_PORT = 19393, 15012
REMOVE_RAFT_VOTER = 81
IDS = (1, 2, 3)


def address(id):
    return f"127.0.0.9{id}"


class Names:
    def __init__(self, folder, settings):
        self.folder, self.settings, self.nodes = folder, settings, {}
        # Of the names by which the others reach each node.
        self.prefix = "ctl"
        self.hosts = os.path.join(folder, "hosts")
        self.write_hosts({})
        mount_file(self.hosts, "/etc/hosts")
        self.cluster_id = subprocess.run([YAKT, "random-uuid"], check=True, capture_output=True, text=True).stdout.strip()

    def write_hosts(self, names):
        with open(self.hosts, "w") as file:
            file.write("127.0.0.1 localhost\n" + "".join(f"{at} {name}\n" for name, at in names))

    def file(self, id):
        path = os.path.join(self.folder, f"{id}.properties")
        with open(path, "w") as file:
            file.write(
                f"process.roles=controller\nnode.id={id}\ncontroller.listener.names=CONTROLLER\n{self.settings}\n"
                f"listeners=CONTROLLER://{address(id)}:{KAFKA_PORT}\n"
                f"advertised.listeners=CONTROLLER://{self.prefix}-{id}.example:{KAFKA_PORT}\n"
                f"log.dirs={self.folder}/data{id}\nyakt.http.listeners=http://{address(id)}:{HTTP_PORT}\n"
            )
        return path

    def format(self, id, how):
        subprocess.run([YAKT, "format", "-t", self.cluster_id, "-c", self.file(id), how], check=True, stdout=subprocess.DEVNULL)

    def start(self, id, *more):
        with open(self.log(id), "a") as log:
            self.nodes[id] = subprocess.Popen([YAKT, "run", self.file(id), *more], stdout=log, stderr=log)

    def stop(self, id):
        self.nodes[id].terminate()
        self.nodes.pop(id).wait(PATIENCE_SECONDS)

    def log(self, id):
        return os.path.join(self.folder, f"{id}.log")

    def said(self, id, what):
        with open(self.log(id)) as file:
            return sum(what in line for line in file)

    def ask(self, id, path):
        with urllib.request.urlopen(f"http://{address(id)}:{HTTP_PORT}{path}", timeout=5) as answer:
            return json.load(answer)

    def wait(self, id, what, condition):
        end, last = time.monotonic() + PATIENCE_SECONDS, None
        while time.monotonic() < end:
            try:
                if condition():
                    return
            except urllib.error.HTTPError as error:
                last = error.read().decode()
            except OSError as error:
                last = error
            time.sleep(0.1)
        raise SystemExit(f"it never comes true that {what}: {last}; see {self.log(id)}")

    def wait_ready(self, id):
        self.wait(id, f"node {id} is ready", lambda: self.ask(id, "/readyz"))

    def end(self):
        for id in list(self.nodes):
            self.stop(id)
        subprocess.run(["umount", "/etc/hosts"], check=True)


def names_that_come_late(folder):
    voters = ",".join(f"{id}@ctl-{id}.example:{KAFKA_PORT}" for id in IDS)
    names = Names(folder, f"controller.quorum.voters={voters}")
    for id in IDS:
        names.start(id, "--cluster-id", names.cluster_id)
    for id in IDS:
        names.wait(id, f"node {id} says what it waits for", lambda id=id: names.said(id, "waiting to create the quorum"))
    time.sleep(10)
    told = [names.said(id, "waiting to create the quorum") for id in IDS]
    assert told == [1, 1, 1], f"it is said so often: {told}"
    names.write_hosts([(f"ctl-{id}.example", address(id)) for id in IDS])
    for id in IDS:
        names.wait_ready(id)
    names.end()


def one_name_for_all(folder):
    names = Names(folder, "controller.quorum.auto.join.enable=true\n" f"controller.quorum.bootstrap.servers=ctl.example:{KAFKA_PORT}")
    own = [(f"ctl-{id}.example", address(id)) for id in IDS]
    names.write_hosts(own + [("ctl.example", address(id)) for id in IDS])
    for id in IDS:
        names.format(id, "--standalone" if id == 1 else "--no-initial-controllers")
        names.start(id)
        names.wait_ready(id)
    voters = lambda: {voter["id"]: voter["directory_id"] for voter in names.ask(2, "/v1/quorum")["voters"]}
    names.wait(2, "all vote", lambda: len(voters()) == 3)
    # As a hook does before a pod stops; it has to find its way back by that name, of which one address is its own.
    identity = struct.pack(">i", 1) + base64.urlsafe_b64decode(voters()[1] + "==")
    body = frames.text(names.cluster_id) + identity + frames.TAGS

    def remove():
        connection = frames.Connection(f"{address(2)}:{KAFKA_PORT}", PATIENCE_SECONDS)
        with connection.socket:
            return connection.call(REMOVE_RAFT_VOTER, 0, body).take("ih")[1] == 0

    names.wait(2, "node 1 is taken out", remove)
    names.stop(1)
    names.start(1)
    names.wait(2, "node 1 votes again", lambda: len(voters()) == 3)
    names.wait_ready(1)
    # When all have got other names, they find each other by that one.
    for id in IDS:
        names.stop(id)
    names.prefix = "new"
    names.write_hosts([(name, address(id)) for id in IDS for name in (f"new-{id}.example", "ctl.example")])
    for id in IDS:
        names.start(id)
    for id in IDS:
        names.wait_ready(id)
    names.end()


def main():
    for case in [names_that_come_late, one_name_for_all]:
        with tempfile.TemporaryDirectory() as folder:
            case(folder)
        print(f"{case.__name__}: well", flush=True)


if __name__ == "__main__":
    main()
