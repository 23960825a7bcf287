"""Makes random changes at the controller as a super user, and remembers them."""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace
from itertools import cycle
from random import Random

from user_views import names
from user_views.acls import CLUSTER_NAME, Acl, AclLog, draw_acl
from user_views.cluster import AuthorizingCluster
from user_views.kafka_client import Json
from user_views.names import CONFIG_KEYS, CONFIG_TYPES, SIMULATED_BROKER, STOCK_BROKER, SUPER_USER, Caller
from user_views.simulated_broker import SimulatedBroker, State

SCRAM_SHA_256 = 1
SET, DELETE = 0, 1
TIMEOUT_MS = 60_000
ACLS_MAX, TOKENS_MAX, PARTITIONS_MAX = 14, 2, 3
NEXT_BROKER_STATES: dict[State, list[State]] = {
    "unregistered": ["unfenced"],
    "unfenced": ["fenced", "unregistered"],
    "fenced": ["unfenced", "unfenced", "unregistered"],
}
# With allow.everyone.if.no.acl.found, all users have Alter on a cluster that has no ACL.
CLUSTER_ACL = Acl("Cluster", CLUSTER_NAME, False, SUPER_USER.principal, "*", "All", False)


@dataclass
class Token:
    owner: Caller
    # The principals of its owner, its requester and its renewers.
    parties: set[str]
    hmac: bytes
    is_deleted: bool = False


class ChangeMaker:
    def __init__(
        self, cluster: AuthorizingCluster, broker: SimulatedBroker, random: Random, record: Callable[[str], None]
    ) -> None:
        self.cluster, self.broker, self.random, self.record = cluster, broker, random, record
        self.kafka, self.http = cluster.controller_client(SUPER_USER), cluster.http_client(SUPER_USER)
        self.acls = AclLog(cluster.allows_everyone)
        self.tokens: dict[str, Token] = {}
        # The replicas of each partition.
        self.topics: dict[str, list[list[int]]] = {}
        self.protected_topics: set[str] = set()
        self.scram_users: set[str] = set()
        self.values = cycle(names.CONFIG_VALUES)

    def make_first_objects(self) -> None:
        self.create_acl(CLUSTER_ACL)
        self.change_broker()
        for topic in names.TOPICS[:4]:
            self.create_topic(topic)
        self.alter_configs("broker", "", {key: self.next_value() for key in CONFIG_KEYS["broker"]})
        for group in names.GROUPS:
            self.alter_configs("group", group, {key: self.next_value() for key in CONFIG_KEYS["group"]})
        for change in (self.change_quota, self.change_scram_user, self.change_token, self.change_protection):
            change()
        self.replace_acls()

    def make_round(self) -> None:
        """A third of the rounds change no ACL, so that mirrors get changes and not only full states."""
        weights = {
            self.change_topic: 5,
            self.change_config: 8,
            self.change_broker: 2,
            self.change_quota: 1,
            self.change_scram_user: 1,
            self.change_token: 2,
            self.change_protection: 2,
        }
        form = self.random.choice(["objects", "some ACLs", "all ACLs"])
        if form == "all ACLs":
            self.replace_acls()
        if form == "some ACLs":
            weights |= {
                self.add_acl: 11,
                self.add_exception: 2,
                self.add_monitor: 1,
                self.remove_acl: 5,
                self.remove_acls_of_user: 1,
                self.retire_resource: 2,
            }
        for change in self.random.choices(list(weights), list(weights.values()), k=self.random.randint(4, 10)):
            change()

    def replace_acls(self) -> None:
        self.delete_acls(self.drawn_acls())
        if self.acls.allows_everyone and self.random.random() < 0.4:
            # An ACL of another user ends the effect of allow.everyone.if.no.acl.found.
            for resource_type in ("Topic", "Group", "DelegationToken", "User"):
                self.create_acl(replace(CLUSTER_ACL, resource_type=resource_type, name="*"))
        changes = [self.add_acl, self.add_exception, self.add_monitor]
        for change in self.random.choices(changes, [12, 2, 1], k=self.random.randint(2, 10)):
            change()

    def add_acl(self) -> None:
        if len(self.acls.present) >= ACLS_MAX:
            self.remove_acl()
        self.create_acl(draw_acl(self.random, self.live_token_ids()))

    def add_exception(self) -> None:
        """Allows a user everything on a topic but one operation. Single draws seldom give such a pair."""
        user, topic = self.random.choice(names.USERS), self.random.choice(list(self.topics))
        allow = Acl("Topic", topic, False, Caller(user).principal, "*", "All", False)
        self.create_acl(allow)
        self.create_acl(replace(allow, operation=self.random.choice(["Describe", "DescribeConfigs"]), is_deny=True))

    def add_monitor(self) -> None:
        """Lets a user describe the cluster, its configuration, and all topics but a protected one."""
        user, topic = self.random.choice(names.USERS), self.random.choice(list(self.topics))
        describe = replace(CLUSTER_ACL, principal=Caller(user).principal, operation="Describe")
        self.set_protection(topic, True)
        self.create_acl(describe)
        self.create_acl(replace(describe, operation="DescribeConfigs"))
        self.create_acl(replace(describe, resource_type="Topic", name="*"))
        self.create_acl(replace(describe, resource_type="Topic", name=topic, is_deny=True))

    def remove_acl(self) -> None:
        if drawn := self.drawn_acls():
            self.delete_acls([self.random.choice(drawn)])

    def remove_acls_of_user(self) -> None:
        caller = self.random.choice(names.CALLERS)
        self.delete_acls([acl for acl in self.drawn_acls() if acl.applies_to(caller)])

    def remove_all_acls(self) -> None:
        self.delete_acls(list(self.acls.present))

    def retire_resource(self) -> None:
        """Deletes a topic or the configuration of a group, and then its ACLs, as a tool for deployments does."""
        name = self.random.choice(names.TOPICS[1:] + names.GROUPS)
        if name in self.topics:
            self.delete_topic(name)
        elif name in names.GROUPS:
            self.alter_configs("group", name, dict.fromkeys(CONFIG_KEYS["group"]))
        self.delete_acls(self.acls.covering("Group" if name in names.GROUPS else "Topic", name))

    def drawn_acls(self) -> list[Acl]:
        return [acl for acl in self.acls.present if acl != CLUSTER_ACL]

    def create_acl(self, acl: Acl) -> None:
        if acl not in self.acls.present:
            self.kafka.require("CreateAcls", creations=[acl.as_creation()])
            self.acls.present.append(acl)
            self.note(f"create the ACL {acl}")

    def delete_acls(self, acls: list[Acl]) -> None:
        if not acls:
            return
        self.kafka.require("DeleteAcls", filters=[acl.as_filter() for acl in acls])
        # No other change and no compared state lies between the records of one request.
        (entry,) = self.http.require("/v1/audit?action=acl.remove&limit=1").json["entries"]
        for acl in acls:
            self.acls.present.remove(acl)
            self.acls.deleted.append((entry["offset"], acl))
        self.note("delete the ACLs " + "; ".join(map(str, acls)))

    def change_topic(self) -> None:
        topic = self.random.choice(names.TOPICS)
        if topic not in self.topics:
            self.create_topic(topic)
        elif self.random.random() < 0.4 and len(self.topics[topic]) < PARTITIONS_MAX:
            self.add_partition(topic)
        elif topic != names.PERMANENT_TOPIC:
            self.delete_topic(topic)

    def create_topic(self, topic: str) -> None:
        # The stock broker leads all partitions. The ISRs with the simulated broker shrink when that is fenced.
        has_follower = self.random.random() < 0.6 and self.broker.state == "unfenced"
        replicas = [STOCK_BROKER, *[SIMULATED_BROKER] * has_follower]
        configs = {
            key: self.next_value() for key in self.random.sample(CONFIG_KEYS["topic"], self.random.randint(0, 2))
        }
        if self.random.random() < 0.7:
            configs[names.LIST_KEY] = f"0:{self.next_value()}"
        creation = {
            "name": topic,
            "num_partitions": -1,
            "replication_factor": -1,
            "assignments": [{"partition_index": 0, "broker_ids": replicas}],
            "configs": [{"name": key, "value": value} for key, value in configs.items()],
        }
        self.kafka.require("CreateTopics", topics=[creation], timeout_ms=TIMEOUT_MS)
        self.topics[topic] = [replicas]
        self.note(f"create the topic {topic} on the brokers {replicas} with {configs}")

    def add_partition(self, topic: str) -> None:
        partitions = self.topics[topic]
        if SIMULATED_BROKER in partitions[0] and self.broker.state == "unregistered":
            return
        addition = {"name": topic, "count": len(partitions) + 1, "assignments": [{"broker_ids": partitions[0]}]}
        self.kafka.require("CreatePartitions", topics=[addition], timeout_ms=TIMEOUT_MS)
        partitions.append(partitions[0])
        self.note(f"add a partition to {topic}")

    def delete_topic(self, topic: str) -> None:
        self.set_protection(topic, False)
        self.kafka.require("DeleteTopics", topics=[{"name": topic}], timeout_ms=TIMEOUT_MS)
        del self.topics[topic]
        self.note(f"delete the topic {topic}")

    def change_protection(self) -> None:
        topic = self.random.choice(list(self.topics))
        self.set_protection(topic, topic not in self.protected_topics)

    def set_protection(self, topic: str, is_protected: bool) -> None:
        if is_protected != (topic in self.protected_topics):
            self.http.require(f"/v1/topics/{topic}/protection", method="PUT" if is_protected else "DELETE")
            self.protected_topics ^= {topic}
            self.note(f"{'protect' if is_protected else 'end the protection of'} the topic {topic}")

    def change_config(self) -> None:
        kind = self.random.choices(["topic", "broker", "group", "client-metrics"], [4, 3, 3, 1])[0]
        resources = {
            "topic": list(self.topics),
            "broker": ["", str(STOCK_BROKER)],
            "group": list(names.GROUPS),
            "client-metrics": [names.CLIENT_METRICS],
        }
        name = self.random.choice(resources[kind])
        keys = self.random.sample(CONFIG_KEYS[kind], min(len(CONFIG_KEYS[kind]), self.random.randint(1, 2)))
        # A protection refuses a lower retention.
        is_protected = name in self.protected_topics or (kind == "broker" and bool(self.protected_topics))
        keys = [key for key in keys if not (is_protected and "retention" in key)]
        if keys:
            self.alter_configs(
                kind, name, {key: self.next_value() if self.random.random() < 0.7 else None for key in keys}
            )

    def alter_configs(self, kind: str, name: str, values: dict[str, str | None]) -> None:
        configs = [{"name": key, "config_operation": SET if it else DELETE, "value": it} for key, it in values.items()]
        resource = {"resource_type": CONFIG_TYPES[kind], "resource_name": name, "configs": configs}
        self.kafka.require("IncrementalAlterConfigs", resources=[resource])
        self.note(f"set {values} for {kind}:{name}")

    def next_value(self) -> str:
        """Values differ, so that a response cannot have one by chance."""
        return str(next(self.values))

    def change_quota(self) -> None:
        user, rate = self.random.choice(names.USERS), self.random.choice([0, 1_000_000, 2_000_000, 3_000_000])
        operation = {"key": "producer_byte_rate", "value": rate, "remove": rate == 0}
        entity = [{"entity_type": "user", "entity_name": user}]
        self.kafka.require("AlterClientQuotas", entries=[{"entity": entity, "ops": [operation]}])
        self.note(f"set the quota of {user} to {rate or None}")

    def change_scram_user(self) -> None:
        user = self.random.choice(["etl", "backup"])
        credential: Json = {"name": user, "mechanism": SCRAM_SHA_256}
        if user in self.scram_users:
            self.kafka.require("AlterUserScramCredentials", deletions=[credential])
        else:
            credential |= {"iterations": 4096, "salt": bytes(16), "salted_password": bytes(32)}
            self.kafka.require("AlterUserScramCredentials", upsertions=[credential])
        self.scram_users ^= {user}
        self.note(f"{'create' if user in self.scram_users else 'delete'} the SCRAM user {user}")

    def live_token_ids(self) -> list[str]:
        return [id for id, token in self.tokens.items() if not token.is_deleted]

    def change_token(self) -> None:
        live = self.live_token_ids()
        if self.random.randrange(TOKENS_MAX) < len(live):
            self.delete_token(self.random.choice(live))
            return
        owner = Caller(self.random.choice(names.TOKEN_USERS))
        renewers = self.random.sample(names.TOKEN_USERS, self.random.choice([0, 0, 1]))
        created = self.kafka.require(
            "CreateDelegationToken",
            owner_principal_type="User",
            owner_principal_name=owner.user,
            renewers=[{"principal_type": "User", "principal_name": user} for user in renewers],
            max_lifetime_ms=-1,
        )
        parties = {it.principal for it in (owner, SUPER_USER, *map(Caller, renewers))}
        self.tokens[created["token_id"]] = Token(owner, parties, created["hmac"])
        self.note(f"create the token {created['token_id']} of {owner.user} with the renewers {renewers}")

    def delete_token(self, id: str) -> None:
        with closing(self.cluster.controller_client(self.tokens[id].owner)) as owner:
            owner.require("ExpireDelegationToken", hmac=self.tokens[id].hmac, expiry_time_period_ms=-1)
        self.tokens[id].is_deleted = True
        self.note(f"delete the token {id}")

    def change_broker(self) -> None:
        state = self.random.choice(NEXT_BROKER_STATES[self.broker.state])
        self.broker.change_state(state, self.random.choice([None, "b", "c"]))
        self.note(f"make broker {SIMULATED_BROKER} {state}")

    def note(self, change: str) -> None:
        self.record(f"before offset {self.cluster.end_offset()}: {change}")
