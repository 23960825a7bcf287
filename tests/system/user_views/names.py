"""The users and the resources of a run. They are few, so that ACLs and changes often meet."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Caller:
    """A user at one host. ACLs can treat its hosts differently."""

    user: str
    host: str = "127.0.0.1"

    @property
    def principal(self) -> str:
        return f"User:{self.user}"

    @property
    def password(self) -> str:
        return f"{self.user}-secret"

    def __str__(self) -> str:
        return f"{self.user} at {self.host}"


SUPER_USER = Caller("admin")
USERS = ("alice", "bob", "carol")
# The last user has no token of its own, so that it can be left without any visible object.
TOKEN_USERS = USERS[:-1]
HOSTS = ("127.0.0.1", "127.0.0.2")
CALLERS = (*(Caller(user) for user in USERS), Caller("alice", HOSTS[1]))

# No name is a part of another one, so a search in a response finds only the topic itself.
TOPICS = ("shop.orders", "shop.refunds", "shop.eu.invoices", "hr.salaries", "hr.reviews", "cpu-metrics")
# This topic is never deleted, because a broker shows the defaults of topics only as synonyms of a topic's keys.
PERMANENT_TOPIC = TOPICS[0]
TOPIC_PREFIXES = ("shop.", "shop.eu.", "hr.", "shop.orders")
GROUPS = ("billing.daily", "billing.monthly", "search-indexer")
GROUP_PREFIXES = ("billing.",)
# A user can have rights on names that nothing has yet. These names stand for them.
UNUSED_TOPICS = tuple(f"{prefix}unused" for prefix in ("", *TOPIC_PREFIXES))
UNUSED_GROUPS = tuple(f"{prefix}unused" for prefix in ("", *GROUP_PREFIXES))
CLIENT_METRICS = "subscription"

STOCK_BROKER, SIMULATED_BROKER = 1, 2
# The stored state of YAKt is the configuration of this broker.
STORED_STATE_BROKER = 2147483647

# The types of resources with a configuration, by the names that YAKt gives them.
CONFIG_TYPES = {"topic": 2, "broker": 4, "client-metrics": 16, "group": 32}
# The keys that a run sets. Each accepts the numbers in `CONFIG_VALUES`.
CONFIG_KEYS = {
    "topic": ("retention.ms", "max.message.bytes", "delete.retention.ms"),
    # The first two are defaults of topics.
    "broker": ("log.retention.ms", "message.max.bytes", "log.cleaner.backoff.ms"),
    "client-metrics": ("interval.ms",),
    "group": ("consumer.session.timeout.ms",),
}
CONFIG_VALUES = range(45_000, 60_000)
# A key of topics whose value is a list, so that a request can append to it.
LIST_KEY = "leader.replication.throttled.replicas"
