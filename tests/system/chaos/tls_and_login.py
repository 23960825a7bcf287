"""Configures TLS and authentication between the nodes of a chaos run.

The nodes connect to each other on a dedicated listener. Clients and brokers use the other listener, which requires
neither; `compat/` tests their authentication.
"""

import os

from harness import network
from harness.certificates import Authority
from harness.shim import host_name

PORT = 9094
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"


def settings(directory: str, hosts: range) -> dict[str, str]:
    """The same for all nodes, which have one certificate."""
    authority = Authority(os.path.join(directory, "certificates"))
    names = ",".join(f"IP:{address},DNS:{host_name(address)}" for address in map(network.address, hosts))
    at = "listener.name.locked."
    return {
        "controller.listener.names": "LOCKED,CONTROLLER",
        "listener.security.protocol.map": "LOCKED:SASL_SSL,CONTROLLER:PLAINTEXT",
        "sasl.mechanism.controller.protocol": "SCRAM-SHA-256",
        at + "sasl.enabled.mechanisms": "SCRAM-SHA-256",
        at + "scram-sha-256.sasl.jaas.config": f'{SCRAM} username="node" password="secret";',
        at + "ssl.keystore.type": "PEM",
        at + "ssl.keystore.location": authority.sign("node", "/O=chaos/CN=node", f"subjectAltName={names}"),
        at + "ssl.truststore.type": "PEM",
        at + "ssl.truststore.location": authority.file,
    }
