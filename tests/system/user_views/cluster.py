"""One YAKt controller and one stock broker, both with PLAIN logins and Kafka's authorizer."""

from harness import propagation
from harness.progress import until
from harness.secured_cluster import AUTHORIZER, PLAIN
from harness.stock import StockCluster
from user_views.http_client import HttpClient
from user_views.kafka_client import KafkaClient
from user_views.names import STOCK_BROKER, SUPER_USER, USERS, Caller

CONTROLLER = 3001
LISTENER = "CLIENTS"
# A check of a stop waits for the next heartbeat of each broker.
HEARTBEAT_MS = 200
SESSION_MS = 3_600_000


class AuthorizingCluster(StockCluster):
    def __init__(self, allows_everyone: bool) -> None:
        super().__init__("allow-everyone" if allows_everyone else "deny-by-default", 1, 1)
        self.allows_everyone = allows_everyone

    def common(self) -> dict[str, object]:
        passwords = " ".join(f'user_{it.user}="{it.password}"' for it in (SUPER_USER, *map(Caller, USERS)))
        jaas = f'{PLAIN} username="{SUPER_USER.user}" password="{SUPER_USER.password}" {passwords};'
        return {
            **super().common(),
            "listener.security.protocol.map": f"CONTROLLER:SASL_PLAINTEXT,{LISTENER}:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "listener.name.controller.plain.sasl.jaas.config": jaas,
            f"listener.name.{LISTENER.lower()}.plain.sasl.jaas.config": jaas,
            "authorizer.class.name": AUTHORIZER,
            "super.users": SUPER_USER.principal,
            "allow.everyone.if.no.acl.found": str(self.allows_everyone).lower(),
            "broker.heartbeat.interval.ms": HEARTBEAT_MS,
            "delegation.token.secret.key": "user-views",
            # Only the run changes the metadata: no session ends, and no follower leaves an ISR by itself.
            "broker.session.timeout.ms": SESSION_MS,
            "replica.lag.time.max.ms": SESSION_MS,
        }

    def start(self) -> None:
        # The simulated broker does not listen. `settle` waits for the next record of an idle log.
        self.add_controllers(
            yakt_crash_detection_enable="false", yakt_moves_sizes="false", metadata_max_idle_interval_ms=200
        )
        listeners = f"{LISTENER}://{self.broker_addresses[STOCK_BROKER]}"
        self.add_broker(STOCK_BROKER, listeners=listeners, inter_broker_listener_name=LISTENER)

    def leader(self) -> int | None:
        try:
            return CONTROLLER if self.http_client(SUPER_USER).send("/readyz").status == 200 else None
        except OSError:
            return None

    def end_offset(self) -> int:
        return int(self.http_client(SUPER_USER).require("/v1/users?limit=1").headers["YAKt-Offset"])

    def settle(self) -> None:
        """The broker's authorizer has a record only when the broker has begun with a later one."""
        broker, end = self.broker_addresses[STOCK_BROKER], self.end_offset()
        reached = until("the broker has all changes", lambda: propagation.applied(broker, end - 1), pause=0.02)
        until("the broker has applied all changes", lambda: propagation.applied(broker, reached + 1), pause=0.02)

    def http_client(self, caller: Caller) -> HttpClient:
        return HttpClient(self.http[CONTROLLER], caller)

    def controller_client(self, caller: Caller) -> KafkaClient:
        return KafkaClient(self.controller_addresses[CONTROLLER], caller)

    def broker_client(self, caller: Caller) -> KafkaClient:
        return KafkaClient(self.broker_addresses[STOCK_BROKER], caller)
