"""What YAKt must show a user: the answers of the stock broker, and the rules for what a broker cannot be asked."""

from dataclasses import dataclass

from user_views import facts
from user_views.acls import AclLog
from user_views.changes import Token
from user_views.facts import Fact
from user_views.names import TOPICS, Caller
from user_views.stock_view import StockView

ACL_RESOURCE_TYPES = {"topics": "Topic", "topic_configs": "Topic", "group_configs": "Group"}


@dataclass
class Rights:
    caller: Caller
    stock: StockView
    # The view of a super user at the same moment.
    whole: StockView
    acls: AclLog
    tokens: dict[str, Token]
    # The keys of brokers that the broker has shown as synonyms.
    topic_default_keys: set[str]

    def present_facts(self) -> set[Fact]:
        """A right on a topic that does not exist yet gives the defaults too, which a broker shows only with a topic."""
        return self.stock.facts | (self.whole.topic_defaults if self.stock.allowed_names["topic_configs"] else set())

    def sees(self, fact: Fact, offset: int | None = None) -> bool:
        """`offset` is that of a change, or the end offset of a past state. None stands for the present."""
        stock = self.stock
        if fact.kind in ACL_RESOURCE_TYPES:
            is_allowed = fact.resource in stock.allowed_names[fact.kind]
            is_public = offset is None or offset >= self.public_since(fact)
            return is_allowed and is_public
        match fact.kind:
            case "broker_configs":
                is_default = fact.subject in self.topic_default_keys
                return stock.describes_cluster_configs or (is_default and bool(stock.allowed_names["topic_configs"]))
            case "quotas":
                return stock.describes_cluster_configs
            case "tokens":
                return self.sees_token(fact.resource, offset)
            case "brokers":
                return stock.describes_cluster or fact.subject == "address"
            case _:
                return stock.describes_cluster

    def public_since(self, fact: Fact) -> int:
        """From this offset on, no deleted ACL hides the fact."""
        if fact.kind == "tokens":
            return max(self.acls.public_since(*resource) for _, *resource in self.token_permissions(fact.resource))
        resource_type = ACL_RESOURCE_TYPES.get(fact.kind)
        return self.acls.public_since(resource_type, fact.resource) if resource_type else 0

    def token_permissions(self, id: str) -> list[tuple[str, str, str]]:
        """Each of these operations, with the type and the name of its resource, shows the token."""
        return [("Describe", "DelegationToken", id), ("DescribeTokens", "User", self.tokens[id].owner.principal)]

    def sees_token(self, id: str, offset: int | None = None) -> bool:
        """A broker knows no deleted token. It confirms this rule for each token that exists."""
        token = self.tokens[id]
        is_visible = self.caller.principal in token.parties or any(
            self.acls.allows(self.caller, operation, resource_type, name)
            and (offset is None or offset >= self.acls.public_since(resource_type, name))
            for operation, resource_type, name in self.token_permissions(id)
        )
        if offset is None and not token.is_deleted and is_visible != (Fact("tokens", id) in self.stock.facts):
            raise SystemExit(f"The suite's rule differs from the stock broker for {self.caller} and the token {id}.")
        return is_visible

    def hidden_topics(self, offset: int | None = None) -> list[str]:
        """The topics whose names the user must not get."""
        return [
            it for it in TOPICS if not any(self.sees(Fact(kind, it), offset) for kind in ("topics", "topic_configs"))
        ]

    def statuses_of_history(self) -> set[int]:
        """The right statuses of the history. The owner of only a deleted token may be refused."""
        stock, visible_tokens = self.stock, list(filter(self.sees_token, self.tokens))
        has_right = stock.describes_cluster or stock.describes_cluster_configs or stock.alters_cluster
        if has_right or any(stock.allowed_names.values()) or facts.of_kinds(stock.facts, "tokens"):
            return {200}
        return {200, 403} if visible_tokens else {403}

    def complete_kinds(self) -> set[str]:
        """The kinds that one right on the cluster shows completely."""
        with_describe = {*facts.KINDS_WITH_DESCRIBE, "brokers"} if self.stock.describes_cluster else set()
        return with_describe | ({"quotas"} if self.stock.describes_cluster_configs else set())
