"""The three steps of docs/secure-cluster.md by which a running cluster gets TLS and logins."""

from harness import clients, ports
from harness.progress import say
from harness.secured_cluster import SCRAM, SecuredCluster

OLD, NEW = "CONTROLLER", "LOCKED"
MAP = f"{OLD}:PLAINTEXT,{NEW}:SASL_SSL,PLAINTEXT:PLAINTEXT"
LOGIN = f'{SCRAM} username="node" password="node-secret";'


class ListenerChangeCluster(SecuredCluster):
    """All nodes log in as the same user, who is there from the start: passwords can be made long before they count."""

    def __init__(self) -> None:
        super().__init__("rolling", controllers=3, brokers=1)
        self.listener_ports = {NEW: {id: ports.take() for id in self.controller_addresses}}
        self.at_new = ",".join(f"127.0.0.1:{port}" for port in self.listener_ports[NEW].values())

    def keys(self) -> dict[str, str]:
        """What the new listener needs, on both sides of it."""
        at = f"listener.name.{NEW.lower()}."
        login = {
            "listener.security.protocol.map": MAP,
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            at + "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            at + "scram-sha-512.sasl.jaas.config": LOGIN,
        }
        return login | self.trust(NEW) | self.show(NEW, self.node)

    def change(self, file: str, **more: str) -> None:
        """Writes keys anew into the file of a node."""
        path = f"{self.folder}/{file}.properties"
        with open(path) as text:
            lines = [line.rstrip("\n").split("=", 1) for line in text]
        self.write(file, {key: value for key, value in lines} | more)

    def roll(self, names: list[str], servers: str) -> None:
        """One controller after another starts with these listeners, the first of which others are reached by."""
        for id, controller in self.controllers.items():
            at = {OLD: self.controller_addresses[id], NEW: f"127.0.0.1:{self.listener_ports[NEW][id]}"}
            keys = {
                "controller.listener.names": ",".join(names),
                "listeners": ",".join(f"{name}://{at[name]}" for name in names),
                "controller.quorum.bootstrap.servers": servers,
            }
            self.change(str(id), **(self.keys() | keys))
            controller.terminate()
            controller.start()
            self.wait_for_leader()


def main() -> None:
    with ListenerChangeCluster() as cluster:
        cluster.add_controllers(users={"node": "node-secret"})
        cluster.add_broker(1)
        clients.create_topic(cluster.at_brokers, "orders", 3)
        verifier = clients.RecordVerifier(cluster.at_brokers, "orders")
        cluster.roll([OLD, NEW], cluster.at_controllers)
        say("a second listener, with TLS and logins: there")
        cluster.roll([NEW, OLD], cluster.at_new)
        verifier.wait_for_progress()
        say("controllers reach each other by the new one: led")
        keys = cluster.keys() | {"controller.listener.names": NEW, "controller.quorum.bootstrap.servers": cluster.at_new}
        cluster.change("1", **keys)
        cluster.brokers[1].terminate()
        cluster.brokers[1].start()
        say("the broker comes by it: up")
        cluster.roll([NEW], cluster.at_new)
        verifier.wait_for_progress()
        say("the old listener is gone: led")
        clients.create_topic(cluster.at_brokers, "after", 3)
        cluster.check_brokers()
        say(f"an account of every record: {verifier.close() or 'complete'}")


main()
