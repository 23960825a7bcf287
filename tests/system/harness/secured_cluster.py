"""A stock cluster whose controllers require authentication."""

import json
import os
import subprocess

from harness import ports
from harness.certificates import Authority
from harness.node import open_http, operator_login
from harness.progress import say
from harness.stock import StockCluster

MODULE = "org.apache.kafka.common.security"
SCRAM = f"{MODULE}.scram.ScramLoginModule required"
PLAIN = f"{MODULE}.plain.PlainLoginModule required"
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
PROTOCOLS = "CONTROLLER:SASL_SSL,WORDS:SASL_SSL,CARDS:SSL,PLAINTEXT:PLAINTEXT"
# A certificate says who somebody is by all of its subject, unless a rule makes it shorter.
RULES = "RULE:^CN=([^,]+),.*$/$1/,DEFAULT"


class SecuredCluster(StockCluster):
    """Nobody reads its controllers without a login, so that this one asks them over HTTP, with the operator's token."""

    def __init__(self, name: str, controllers: int, brokers: int) -> None:
        super().__init__(name, controllers, brokers)
        self.authority = Authority(os.path.join(self.folder, "certificates"))
        self.node = self.authority.sign("node", "/O=compat/CN=controller")
        # Each way in has a listener of its own.
        self.listener_ports = {name: {id: ports.take() for id in self.controller_addresses} for name in ("WORDS", "CARDS")}

    def leader(self) -> int | None:
        for id in self.running(self.controllers):
            try:
                with open_http(self.http[id], "/v1/quorum", seconds=5, headers=operator_login(self.disk(id))) as response:
                    leader = json.load(response)["leader"]
            except OSError:
                continue
            if leader is not None:
                return leader
        return None

    def settle(self) -> None:
        """The caller waits for what it needs."""

    def trust(self, listener: str) -> dict[str, str]:
        at = f"listener.name.{listener.lower()}.ssl.truststore."
        return {at + "type": "PEM", at + "location": self.authority.file}

    def show(self, listener: str, pem: str) -> dict[str, str]:
        at = f"listener.name.{listener.lower()}.ssl.keystore."
        return {at + "type": "PEM", at + "location": pem}

    def start_controllers(self) -> None:
        more = {
            "listener.security.protocol.map": PROTOCOLS,
            "controller.listener.names": "CONTROLLER,WORDS,CARDS",
            "sasl.mechanism.controller.protocol": "SCRAM-SHA-512",
            "listener.name.controller.sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.controller.scram-sha-512.sasl.jaas.config": f'{SCRAM} username="node" password="node-secret";',
            "listener.name.words.sasl.enabled.mechanisms": "PLAIN",
            "listener.name.words.plain.sasl.jaas.config": f'{PLAIN} user_broker="word";',
            "listener.name.cards.ssl.client.auth": "required",
            "listener.name.cards.ssl.principal.mapping.rules": RULES,
            "authorizer.class.name": AUTHORIZER,
            "super.users": "User:broker;User:admin",
        }
        for listener in ("CONTROLLER", "WORDS", "CARDS"):
            more |= self.trust(listener) | self.show(listener, self.node)
        users = {"broker": "broker-secret", "admin": "admin-secret"}
        # The oldest broker has to understand it.
        self.add_controllers(release="4.0", users=users, listeners=self.listener_ports, **more)

    def start_broker(self, id: int, listener: str, version: str | None, more: dict[str, str]) -> None:
        at = self.listener_ports.get(listener)
        servers = ",".join(f"127.0.0.1:{port}" for port in at.values()) if at else self.at_controllers
        common = {
            "controller.quorum.bootstrap.servers": servers,
            "controller.listener.names": listener,
            "listener.security.protocol.map": PROTOCOLS,
        }
        self.add_broker(id, version=version, **(common | self.trust(listener) | more))
        said = f"by {listener}" + (f", {version}" if version else "")
        say(f"a broker {said}: up")

    def admin(self, name: str, password: str) -> str:
        """The file of a client that logs in to the controllers."""
        return self.write(
            f"client-{name}",
            {
                "security.protocol": "SASL_SSL",
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.jaas.config": f'{SCRAM} username="{name}" password="{password}";',
                "ssl.truststore.type": "PEM",
                "ssl.truststore.location": self.authority.file,
            },
        )

    def serial(self, id: int) -> str:
        """Of the certificate that a controller shows now."""
        shown = subprocess.run(
            ["openssl", "s_client", "-connect", self.controller_addresses[id]],
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
        )
        told = subprocess.run(["openssl", "x509", "-noout", "-serial"], input=shown.stdout, capture_output=True, check=False)
        return told.stdout.decode()
