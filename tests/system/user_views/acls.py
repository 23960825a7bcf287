"""ACLs: their random choice, their form in requests, and which of them exist or were deleted."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from random import Random

from user_views.kafka_client import Json
from user_views.names import GROUP_PREFIXES, GROUPS, HOSTS, TOPIC_PREFIXES, TOPICS, USERS, Caller

RESOURCE_TYPES = {"Topic": 2, "Group": 3, "Cluster": 4, "DelegationToken": 6, "User": 7}
OPERATIONS = {
    "All": 2,
    "Read": 3,
    "Write": 4,
    "Create": 5,
    "Delete": 6,
    "Alter": 7,
    "Describe": 8,
    "DescribeConfigs": 10,
    "AlterConfigs": 11,
    "CreateTokens": 13,
    "DescribeTokens": 14,
}
LITERAL, PREFIXED = 3, 4
DENY, ALLOW = 2, 3
CLUSTER_NAME = "kafka-cluster"

# A repeated operation is drawn more often. All and Alter on the cluster are rare, because they show everything.
DRAWN_OPERATIONS = {
    "Topic": (
        "All",
        "Read",
        "Write",
        "Create",
        "Delete",
        "Alter",
        "Describe",
        "AlterConfigs",
        *["DescribeConfigs"] * 2,
    ),
    "Group": ("All", "Read", "Describe", "AlterConfigs", "DescribeConfigs"),
    "Cluster": ("All", "Alter", "Create", "AlterConfigs", *["Describe"] * 5, *["DescribeConfigs"] * 4),
    "DelegationToken": ("All", "Describe"),
    "User": ("All", "CreateTokens", "DescribeTokens"),
}
RESOURCE_WEIGHTS = {"Topic": 10, "Group": 3, "Cluster": 6, "DelegationToken": 1, "User": 1}


@dataclass(frozen=True)
class Acl:
    resource_type: str
    name: str
    is_prefixed: bool
    principal: str
    host: str
    operation: str
    is_deny: bool

    def covers(self, resource_type: str, name: str) -> bool:
        matches = name.startswith(self.name) if self.is_prefixed else self.name in (name, "*")
        return self.resource_type == resource_type and matches

    def applies_to(self, caller: Caller) -> bool:
        return self.principal in (caller.principal, "User:*") and self.host in (caller.host, "*")

    def as_creation(self) -> Json:
        return {
            "resource_type": RESOURCE_TYPES[self.resource_type],
            "resource_name": self.name,
            "resource_pattern_type": PREFIXED if self.is_prefixed else LITERAL,
            "principal": self.principal,
            "host": self.host,
            "operation": OPERATIONS[self.operation],
            "permission_type": DENY if self.is_deny else ALLOW,
        }

    def as_filter(self) -> Json:
        names = (
            "resource_type_filter",
            "resource_name_filter",
            "pattern_type_filter",
            "principal_filter",
            "host_filter",
        )
        return dict(zip((*names, "operation", "permission_type"), self.as_creation().values(), strict=True))

    def __str__(self) -> str:
        permission, pattern = "Deny" if self.is_deny else "Allow", "prefix " * self.is_prefixed
        return f"{permission} {self.principal} at {self.host} {self.operation} on {self.resource_type} {pattern}{self.name}"


def draw_acl(random: Random, token_ids: Sequence[str]) -> Acl:
    resource_type = random.choices(list(RESOURCE_WEIGHTS), list(RESOURCE_WEIGHTS.values()))[0]
    names, prefixes = {
        "Topic": (TOPICS, TOPIC_PREFIXES),
        "Group": (GROUPS, GROUP_PREFIXES),
        "Cluster": ((CLUSTER_NAME,), ()),
        "DelegationToken": (token_ids or ("*",), ()),
        "User": ([f"User:{user}" for user in USERS], ("User:a",)),
    }[resource_type]
    # Each choice takes one number, so that later choices do not depend on the number of tokens.
    form, position = random.random(), random.random()
    is_prefixed = form < 0.3 and bool(prefixes)
    choices = prefixes if is_prefixed else ("*",) if form > 0.88 and resource_type != "Cluster" else names
    return Acl(
        resource_type,
        choices[int(position * len(choices))],
        is_prefixed,
        principal="User:*" if random.random() < 0.12 else f"User:{random.choice(USERS)}",
        host=random.choice(HOSTS) if random.random() < 0.2 else "*",
        operation=random.choice(DRAWN_OPERATIONS[resource_type]),
        is_deny=random.random() < 0.18,
    )


@dataclass
class AclLog:
    """What a broker cannot tell about the past."""

    allows_everyone: bool
    present: list[Acl] = field(default_factory=list)
    # Each deleted ACL with the offset of its deletion.
    deleted: list[tuple[int, Acl]] = field(default_factory=list)

    def covering(self, resource_type: str, name: str) -> list[Acl]:
        return [acl for acl in self.present if acl.covers(resource_type, name)]

    def public_since(self, resource_type: str, name: str) -> int:
        """The offset before which allow.everyone.if.no.acl.found shows nothing of this resource; 0 if an ACL decides."""
        if not self.allows_everyone or self.covering(resource_type, name):
            return 0
        return max((offset + 1 for offset, acl in self.deleted if acl.covers(resource_type, name)), default=0)

    def allows(self, caller: Caller, operation: str, resource_type: str, name: str) -> bool:
        """Kafka's rule without implied operations, which the ACLs of tokens and users do not have."""
        covering = self.covering(resource_type, name)
        own = [acl for acl in covering if acl.applies_to(caller) and acl.operation in (operation, "All")]
        return bool(own) and not any(acl.is_deny for acl in own) if covering else self.allows_everyone
