"""The steps of docs/authentication.md for a running Kerberos cluster, with the keys that the manual's blocks have."""

import importlib.util
import json
import os
import re
import signal
import ssl
import subprocess
import sys
import urllib.request
from pathlib import Path
from types import ModuleType

from harness import ports
from harness.certificates import Authority
from harness.node import YAKT
from harness.progress import TIMEOUT_SECONDS, note, say, until
from harness.secured_cluster import AUTHORIZER, SCRAM
from harness.stock import COMPAT, JAVA, RUN, Server, StockCluster, directory_id, format_with_kafka
from manual import blocks

Keys = dict[str, str]

KDC = Path(RUN, "kerberos-kdc")
# Kerberos names a service by its host, so all addresses have this name.
HOST = "localhost"
SERVICE = f"kafka/{HOST}"
RECORDS_PER_STEP = 20
BOOTSTRAP = "controller.quorum.bootstrap.servers"
PROTOCOLS, MECHANISM = "listener.security.protocol.map", "sasl.mechanism.controller.protocol"


def kafka_tests_jvm() -> ModuleType:
    """The module that downloads the jars of Kafka's own tests, which have MiniKdc. Its folder is not a package."""
    spec = importlib.util.spec_from_file_location("jvm", Path(COMPAT, "kafka-tests/jvm.py"))
    assert spec and spec.loader
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def mini_kdc() -> Server:
    """Its start writes krb5.conf, and one keytab for all principals."""
    jvm = kafka_tests_jvm()
    KDC.mkdir()
    config = KDC / "kdc.properties"
    config.write_text(f"kdc.bind.address=127.0.0.1\nkdc.port={ports.take()}\n")
    command = [
        *(*JAVA, "-Xmx256m", "-cp", f"{jvm.libs()}/*"),
        *(f"--add-opens={package}=ALL-UNNAMED" for package in jvm.OPENED_PACKAGES),
        *("org.apache.kafka.security.minikdc.MiniKdc", str(KDC), str(config), str(KDC / "keytab")),
        *(SERVICE, "operator", "alice"),
    ]
    return Server("kerberos-kdc", command, "Standalone MiniKdc Running", os.environ)


def kerberos_login(principal: str) -> str:
    options = f'useKeyTab=true storeKey=true keyTab="{KDC}/keytab" principal="{principal}@EXAMPLE.COM"'
    return f"com.sun.security.auth.module.Krb5LoginModule required {options};"


def manual_keys(page: str, beginning: str) -> Keys:
    """The keys of the only block of this page that begins so."""
    (block,) = (it for it in blocks.read(Path(COMPAT, "../docs", page)) if "".join(it.text).startswith(beginning))
    lines = re.sub(r"\\\n *", "", "\n".join(block.text)).splitlines()
    return dict(line.split("=", 1) for line in lines)


def without(keys: Keys, pattern: str) -> Keys:
    return {key: value for key, value in keys.items() if not re.search(pattern, key)}


class KerberosCluster(StockCluster):
    """A dynamic quorum and two brokers of Apache Kafka with GSSAPI on all listeners, and a producer."""

    def __init__(self) -> None:
        super().__init__("kerberos", controllers=3, brokers=2)
        self.old = {id: at.replace("127.0.0.1", HOST) for id, at in self.controller_addresses.items()}
        self.new = {id: f"{HOST}:{ports.take()}" for id in self.old}
        self.at_brokers = self.at_brokers.replace("127.0.0.1", HOST)
        self.authority = Authority(os.path.join(self.folder, "certificates"))
        self.pem = self.authority.sign("node", "/CN=controller")
        self.keys: dict[int, Keys] = {}
        self.commands: list[Server] = []

    def __exit__(self, *error: object) -> None:
        for command in self.commands:
            command.ensure_stopped()
        super().__exit__(*error)

    def quorum(self, addresses: dict[int, str]) -> Keys:
        return {BOOTSTRAP: ",".join(addresses.values())}

    def localized(self, keys: Keys, id: int) -> Keys:
        """Keys of the manual with the files and the listeners of this node."""
        own = {r"/etc/\w+/node.pem": self.pem, r"/etc/\w+/ca.crt": self.authority.file}
        if id in self.old:
            own |= {"//:9093": f"//{self.old[id]}", "//:9094": f"//{self.new[id]}"}
        for pattern, text in own.items():
            keys = {key: re.sub(pattern, text, value) for key, value in keys.items()}
        return keys

    def begin(self) -> None:
        shared = {key: str(value) for key, value in self.common().items() if key != BOOTSTRAP}
        shared |= self.quorum(self.old) | {
            PROTOCOLS: "CONTROLLER:SASL_PLAINTEXT,CLIENTS:SASL_PLAINTEXT",
            MECHANISM: "GSSAPI",
            "sasl.enabled.mechanisms": "GSSAPI",
            "sasl.kerberos.service.name": "kafka",
            "listener.name.controller.gssapi.sasl.jaas.config": kerberos_login(SERVICE),
            "authorizer.class.name": AUTHORIZER,
            "super.users": "User:kafka;User:operator",
            "min.insync.replicas": "1",
            # A loaded host must not cause elections while a controller is down.
            "controller.quorum.fetch.timeout.ms": "6000",
        }
        initial = ",".join(f"{id}@{at}:{directory_id(id)}" for id, at in self.old.items())
        for id, at in self.old.items():
            keys = shared | {"process.roles": "controller", "listeners": f"CONTROLLER://{at}"}
            self.controllers[id] = self.start_node(id, keys, ["--initial-controllers", initial])
        for id, at in zip(self.broker_addresses, self.at_brokers.split(","), strict=True):
            keys = shared | {
                "process.roles": "broker",
                "listeners": f"CLIENTS://{at}",
                "inter.broker.listener.name": "CLIENTS",
                "listener.name.clients.gssapi.sasl.jaas.config": kerberos_login(SERVICE),
                "log.cleaner.dedupe.buffer.size": "10485760",
                "group.initial.rebalance.delay.ms": "0",
            }
            self.brokers[id] = self.start_node(id, keys, [])
        for server in [*self.controllers.values(), *self.brokers.values()]:
            server.wait_up()

    def start_node(self, id: int, keys: Keys, format_options: list[str]) -> Server:
        self.keys[id] = keys | {"node.id": str(id), "log.dirs": self.disk(id)}
        path = self.write(str(id), self.keys[id])
        format_with_kafka(path, self.id, *format_options)
        server = Server(
            f"{self.name}-{id}", [*JAVA, "-Xmx320m", "kafka.Kafka", path], "Kafka Server started", os.environ
        )
        server.start(wait=False)
        return server

    def client(self, user: str) -> str:
        """The options of a tool that logs in to the brokers with Kerberos."""
        keys = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "GSSAPI",
            "sasl.kerberos.service.name": "kafka",
            "sasl.jaas.config": kerberos_login(user),
            # VerifiableProducer's default is 0.
            "retries": 2**31 - 1,
            "delivery.timeout.ms": TIMEOUT_SECONDS * 1000,
        }
        return f"--bootstrap-server {self.at_brokers} --command-config {self.write(user, keys)}"

    def tool(self, name: str, options: str, user: str = "operator") -> str:
        return self.tools(f"{name} {self.client(user)} {options}")

    def change(self, name: str, options: str) -> None:
        output = self.tool(name, options)
        assert "(status" not in output, output

    def start_producer(self) -> None:
        self.change("kafka-topics", "--create --topic orders --partitions 2")
        alice = "--add --allow-principal User:alice"
        self.change("kafka-acls", f"{alice} --operation Create --topic shop- --resource-pattern-type prefixed")
        self.change("kafka-acls", f"{alice} --producer --consumer --topic orders --group shop")
        for at in self.at_brokers.split(","):
            command = f"kafka-topics {self.client('alice').replace(self.at_brokers, at)} --list"
            until("the brokers have the ACLs", lambda command=command: "\norders\n" in self.tools(command))
        options = f"{self.client('alice')} --topic orders --throughput 5".split()
        command = [*JAVA, "-Xmx64m", "org.apache.kafka.tools.VerifiableProducer", *options]
        self.producer = Server(f"{self.name}-producer", command, "producer_send_success", os.environ)
        self.commands.append(self.producer)
        self.producer.start()

    def producer_events(self, name: str) -> list[dict]:
        lines = re.findall(r"(?m)^\{.*\}$", Path(self.producer.log).read_text())
        return [event for event in map(json.loads, lines) if event["name"] == name]

    def step_done(self, step: str) -> None:
        wanted = len(self.producer_events("producer_send_success")) + RECORDS_PER_STEP
        until("the producer continues", lambda: len(self.producer_events("producer_send_success")) >= wanted, pause=0.5)
        created = self.tool("kafka-topics", f"--create --topic shop-{wanted}", "alice")
        denied = self.tool("kafka-topics", f"--create --topic other-{wanted}", "alice")
        assert "Created topic" in created, created
        assert "Authorization failed" in denied, denied
        for server in [*self.controllers.values(), *self.brokers.values()]:
            server.check_alive()
        say(f"{step}: alice produces, creates a topic that her ACL allows, and is denied another")

    def restart(self, id: int, keys: Keys) -> None:
        """Restarts a node of Apache Kafka, and waits until it has caught up."""
        server = (self.controllers | self.brokers)[id]
        self.keys[id] = self.localized(keys, id)
        self.write(str(id), self.keys[id])
        server.terminate()
        server.start()
        note(f"{server.name} has restarted")
        if id in self.brokers:
            until("all replicas are in sync", self.replicas_in_sync, pause=1)
        else:
            until("no voter lags", self.voters_caught_up, pause=1)

    def replicas_in_sync(self) -> bool:
        return len(re.findall(r"Isr: \d,\d", self.tool("kafka-topics", "--describe --topic orders"))) == 2

    def voters_caught_up(self) -> bool:
        table = self.tool("kafka-metadata-quorum", "describe --replication")
        return len(re.findall(r"(?m)^\d+\s+\S+\s+\d+\s+0\s.*(Leader|Follower)", table)) == len(self.controllers)

    def voters_with(self, listener: str) -> int:
        """The number of voters that have this listener in the voter set, which follows a restart with a delay."""
        return self.tool("kafka-metadata-quorum", "describe --status").count(f"{listener}://")

    def move_to_second_listener(self) -> None:
        for user in ("controller", "broker", "admin"):
            credential = f"--add-config SCRAM-SHA-512=[password={user}-secret]"
            self.change("kafka-configs", f"--alter --entity-type users --entity-name {user} {credential}")
        self.step_done("step 1")

        added = without(controller_keys(), "sasl|authorizer") | manual_keys(
            "authentication.md", "listener.name.locked."
        )
        added[PROTOCOLS] = added[PROTOCOLS].replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SASL_PLAINTEXT")
        added["super.users"] = "User:kafka;User:operator;User:controller;User:broker;User:admin"
        for id in self.controllers:
            self.restart(id, self.keys[id] | added)
        until("the voter set has the new listener of each voter", lambda: self.voters_with("LOCKED") == len(self.controllers), pause=1)
        self.step_done("step 2")

        changed = {"controller.listener.names": "LOCKED,CONTROLLER", MECHANISM: "PLAIN"} | self.quorum(self.new)
        for id in self.controllers:
            self.restart(id, self.keys[id] | changed)
        self.step_done("step 3")

        added = without(manual_keys("secure-cluster.md", "controller.listener.names=LOCKED"), BOOTSTRAP)
        added[PROTOCOLS] = added[PROTOCOLS].replace("PLAINTEXT:PLAINTEXT", "CLIENTS:SASL_PLAINTEXT")
        for id in self.brokers:
            self.restart(id, self.keys[id] | added | self.quorum(self.new))
        self.step_done("step 4")

        changed = {"controller.listener.names": "LOCKED", "listeners": "LOCKED://:9094"}
        for id in self.controllers:
            self.restart(id, without(self.keys[id], r"gssapi|kerberos|^sasl\.enabled\.mechanisms") | changed)
        until("the voter set has no old listener", lambda: self.voters_with("CONTROLLER") == 0, pause=1)
        self.step_done("step 6")

    def migrate(self) -> None:
        """The steps of docs/migrate.md."""
        first = next(iter(self.controllers))
        paths = {}
        for id in self.controllers:
            self.http[id] = f"https://127.0.0.1:{ports.take()}"
            self.keys[id] |= {"log.dirs": f"{self.disk(id)}-yakt", "yakt.http.listeners": self.http[id]}
            if id != first:
                self.keys[id]["controller.quorum.auto.join.enable"] = "true"
            paths[id] = self.write(f"yakt-{id}", self.keys[id])
        arguments = ["take-over", "-c", paths[first], "--follow", ",".join(self.new.values())]
        say("take-over --check: " + yakt(*arguments, "--check").splitlines()[-1])
        self.take_over(arguments)
        for id, path in paths.items():
            options = [] if id == first else ["--cluster-id", self.id]
            self.controllers[id] = self.new_node(f"yakt-{id}", path, *options)
            self.controllers[id].start()
            until(f"node {id} is ready", lambda id=id: self.is_ready(id))
        self.wait_for_yakt()
        self.step_done("with YAKt")

    def take_over(self, arguments: list[str]) -> None:
        command = Server(
            f"{self.name}-take-over", [YAKT, *arguments], "Stop all controllers except the leader", os.environ
        )
        self.commands.append(command)
        command.start()
        leader = int(re.search(r"LeaderId:\s+(\d+)", self.tool("kafka-metadata-quorum", "describe --status"))[1])
        followers = [server for id, server in self.controllers.items() if id != leader]
        for server in followers:
            server.process.send_signal(signal.SIGTERM)
        command.wait_line(f"Stop controller {leader} now")
        self.controllers[leader].kill()
        for server in followers:
            server.process.wait(TIMEOUT_SECONDS)
        assert command.process.wait(TIMEOUT_SECONDS) == 0, Path(command.log).read_text()

    def is_ready(self, id: int) -> bool:
        context = ssl.create_default_context(cafile=self.authority.file)
        try:
            with urllib.request.urlopen(f"{self.http[id]}/readyz", timeout=5, context=context):
                return True
        except OSError:
            return False

    def wait_for_yakt(self) -> None:
        keys = {
            "security.protocol": "SASL_SSL",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.authority.file,
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{SCRAM} username="admin" password="admin-secret";',
        }
        status = ["status", next(iter(self.new.values())), "--command-config", self.write("admin", keys)]
        until("all nodes are voters", lambda: "3 of 3 voters are up to date" in yakt(*status), pause=1)

    def restart_with_scram(self) -> None:
        """The controllers get the SASL keys of a new cluster. They and one broker restart."""
        scram = {key: value for key, value in controller_keys().items() if "sasl" in key}
        for id, server in self.controllers.items():
            server.kill()
            self.write(f"yakt-{id}", without(self.keys[id], "sasl") | scram)
        for server in self.controllers.values():
            server.start(wait=False)
        self.wait_for_yakt()
        self.restart(1, self.keys[1])
        self.step_done("with only SCRAM on the controllers")

    def count_records(self) -> None:
        self.producer.terminate()
        errors = self.producer_events("producer_send_error")
        acknowledged = sorted(int(it["value"]) for it in self.producer_events("producer_send_success"))
        # The producer can be closed between two records, which fails the last one.
        assert all("closed" in it["message"] for it in errors), errors
        assert acknowledged == list(range(len(acknowledged))), "a record is not acknowledged"
        options = (
            f"{self.client('alice')} --topic orders --group shop --from-beginning --max-messages {len(acknowledged)}"
        )
        command = [*JAVA, "org.apache.kafka.tools.consumer.ConsoleConsumer", *options.split()]
        output = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=True).stdout
        read = sorted(map(int, re.findall(r"(?m)^\d+$", output)))
        note(f"{len(acknowledged)} records are acknowledged, {len(read)} are read")
        say(f"alice reads every record once: {read == acknowledged}")


def controller_keys() -> Keys:
    """Those of step 2 for a cluster without Kerberos."""
    return manual_keys("secure-cluster.md", "controller.listener.names=CONTROLLER,LOCKED")


def yakt(*arguments: str) -> str:
    done = subprocess.run([YAKT, *arguments], capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    note(done.stdout + done.stderr)
    return done.stdout


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    kdc = mini_kdc()
    JAVA.append(f"-Djava.security.krb5.conf={KDC}/krb5.conf")
    try:
        kdc.start()
        with KerberosCluster() as cluster:
            cluster.begin()
            cluster.start_producer()
            cluster.move_to_second_listener()
            cluster.migrate()
            cluster.restart_with_scram()
            cluster.count_records()
    finally:
        kdc.ensure_stopped()


if __name__ == "__main__":
    main()
