"""Requests as trees, and the values in them.

A template is a tree of dictionaries, lists and values. `Series` and `Grown` stand for what depends on the cluster and
on the size of a case.
"""

import base64
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

Path = tuple[str | int, ...]

# No object of a cluster has this index or a higher one.
FIRST_MISSING_INDEX = 5_000_000
# A longer list repeats its elements.
DISTINCT_ELEMENTS_MAX = 2_000_000
CONTROLLER_ID = 3000


@dataclass(eq=False)
class Facts:
    """What requests need to know about a cluster."""

    scale: int
    cluster_id: str = ""
    # A port of this machine on which nothing listens. Every endpoint in a request has it.
    closed_port: int = 0
    leader_epoch: int = 0
    end_offset: int = 0
    snapshot_id: str = ""
    # The id of the topic whose leader was registered over HTTP.
    http_topic_id: str = ""
    topic_ids: list[uuid.UUID] = field(default_factory=list)
    broker_epochs: list[int] = field(default_factory=list)
    token_hmacs: list[bytes] = field(default_factory=list)

    @property
    def wide_partitions(self) -> int:
        """The number of partitions of the topic with the index 0."""
        return 480 * self.scale


@dataclass(frozen=True)
class Series:
    """A value for each index, all of the same encoded length. The lowest indexes name objects that exist."""

    value: Callable[[Facts, int], Any]


@dataclass(frozen=True)
class Fact:
    """One value that depends on the cluster."""

    value: Callable[[Facts], Any]


@dataclass(frozen=True)
class Grown:
    """A list of `count` elements. Their series begin at `first_index`. With `None`, all elements are equal."""

    element: Any
    count: int
    first_index: int | None


def resolve(leaf: Any, facts: Facts, index: int) -> Any:
    if isinstance(leaf, Series):
        return leaf.value(facts, index)
    return leaf.value(facts) if isinstance(leaf, Fact) else leaf


def walk(tree: Any, path: Path = ()) -> Iterator[tuple[Path, Any]]:
    """All nodes with their paths. Only the first element of a list is visited."""
    yield path, tree
    if isinstance(tree, dict):
        for name, child in tree.items():
            yield from walk(child, (*path, name))
    elif isinstance(tree, list) and tree:
        yield from walk(tree[0], (*path, 0))


def replace(tree: Any, path: Path, change: Callable[[Any], Any]) -> Any:
    """A copy of the tree in which the node at this path is changed."""
    if not path:
        return change(tree)
    copy = tree.copy()
    copy[path[0]] = replace(tree[path[0]], path[1:], change)
    return copy


def path_text(path: Path) -> str:
    return ".".join(step for step in path if isinstance(step, str))


def identifying_paths(element: Any) -> list[Path]:
    """The series that make one element differ from the next: those of the outermost level that has any."""
    paths = [path for path, node in walk(element) if isinstance(node, Series)]
    return [path for path in paths if len(path) == min(map(len, paths))]


def with_index(element: Any, index: int) -> Any:
    """The element that has this index in a list, or the request of the client with this index."""
    for path in identifying_paths(element):
        element = replace(element, path, lambda series: Fact(lambda facts: series.value(facts, index)))
    return element


def names(prefix: str) -> Series:
    return Series(lambda _, index: f"{prefix}{index:07}")


def uuids(kind: int) -> Series:
    return Series(lambda _, index: uuid.UUID(int=kind << 100 | index))


def as_text(series: Series) -> Series:
    """The uuids of this series as Kafka prints them."""
    return Series(lambda facts, index: base64.urlsafe_b64encode(series.value(facts, index).bytes).decode()[:22])


def stored(values: Callable[[Facts], list[Any]], missing: Callable[[int], Any]) -> Series:
    """Values that the controller has chosen."""
    return Series(lambda facts, index: values(facts)[index] if index < len(values(facts)) else missing(index))


NUMBER = Series(lambda _, index: index)
NAME = names("name-")
NEW_NAME = names("new-")
TOPIC = names("topic-")
USER = names("user-")
PRINCIPAL = names("User:user-")
TOPIC_ID = stored(lambda facts: facts.topic_ids, lambda index: uuid.UUID(int=1 << 100 | index))
DIRECTORY = uuids(2)
INCARNATION = uuids(3)
NEW_UUID = uuids(4)
BROKER = Series(lambda _, index: index + 1)
NEW_BROKER = Series(lambda _, index: index + 10_000)
BROKER_EPOCH = stored(lambda facts: facts.broker_epochs, lambda _: -1)
TOKEN_HMAC = stored(lambda facts: facts.token_hmacs, lambda index: index.to_bytes(64, "big"))
THROTTLED_REPLICA = Series(lambda _, index: f"{index:07}:1")
CLUSTER_ID = Fact(lambda facts: facts.cluster_id)
CLOSED_PORT = Fact(lambda facts: facts.closed_port)
LEADER_EPOCH = Fact(lambda facts: facts.leader_epoch)
END_OFFSET = Fact(lambda facts: facts.end_offset)
