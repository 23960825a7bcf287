"""Controllers and a broker that know each other by tokens alone, which an identity provider signs."""

import os
import re

from harness.identity_provider import AUDIENCE, ISSUER, Issuer
from harness.progress import say, until
from harness.secured_cluster import AUTHORIZER, MODULE, SecuredCluster

OAUTH = f"{MODULE}.oauthbearer"
# Two renewals and more fit into a case.
LIFETIME_SECONDS = 10


def counted(cluster: SecuredCluster, metric: str) -> int:
    """A counter of all controllers together."""
    total = 0
    for id in cluster.http:
        found = re.search(rf"(?m)^{re.escape(metric)} (\d+)$", cluster.http_text(id, "/metrics", seconds=5))
        assert found, metric
        total += int(found[1])
    return total


def main() -> None:
    with SecuredCluster("signed-tokens", controllers=3, brokers=1) as cluster:
        issuer = Issuer(os.path.join(cluster.folder, "issuer"), LIFETIME_SECONDS)
        # Kafka's client requests tokens only from these addresses.
        os.environ["JAVA_TOOL_OPTIONS"] = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.address}/token"
        at = "listener.name.controller."
        both = {
            "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
            "controller.listener.names": "CONTROLLER",
            "sasl.mechanism.controller.protocol": "OAUTHBEARER",
            at + "oauthbearer.sasl.jaas.config": f"{OAUTH}.OAuthBearerLoginModule required;",
            at + "oauthbearer.sasl.login.callback.handler.class": f"{OAUTH}.OAuthBearerLoginCallbackHandler",
            "sasl.oauthbearer.token.endpoint.url": f"{issuer.address}/token",
            "sasl.oauthbearer.client.credentials.client.secret": "secret",
        }
        client = "sasl.oauthbearer.client.credentials.client.id"
        cluster.add_controllers(
            **both,
            **{
                client: "controller",
                at + "sasl.enabled.mechanisms": "OAUTHBEARER",
                at + "oauthbearer.sasl.server.callback.handler.class": f"{OAUTH}.OAuthBearerValidatorCallbackHandler",
                at + "sasl.oauthbearer.jwks.endpoint.url": f"{issuer.address}/keys",
                at + "sasl.oauthbearer.expected.issuer": ISSUER,
                at + "sasl.oauthbearer.expected.audience": AUDIENCE,
                "authorizer.class.name": AUTHORIZER,
                # The client, who comes through the broker, has no name.
                "super.users": "User:broker;User:ANONYMOUS",
            },
        )
        say("three controllers that nobody names in super.users: one leads")
        cluster.add_broker(1, **both, **{client: "broker"})
        say("a broker with a signed token: up")
        begun = counted(cluster, "yakt_logins_total")
        until("logins are renewed", lambda: counted(cluster, "yakt_logins_total") >= begun + 4, 60)
        logins = counted(cluster, "yakt_logins_total")
        # A machine that is busy for a second may miss the time for one.
        ended = counted(cluster, 'yakt_connections_closed_total{reason="login"}')
        say("connections outlive their tokens" if ended * 4 < logins else f"{ended} connections ended, {logins} logins")

        issuer.take_new_key()
        leader = cluster.wait_for_leader()
        cluster.controllers[leader].kill()
        until("another controller leads", lambda: cluster.leader() not in (None, leader))
        cluster.controllers[leader].start()
        say("after another key controllers get in to each other")
        said = cluster.tools(f"kafka-topics --bootstrap-server {cluster.at_brokers} --create --topic orders")
        say(f"and a topic is {'made' if 'Created topic' in said else said}")
        cluster.check_brokers()


main()
