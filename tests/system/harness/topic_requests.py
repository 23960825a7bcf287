"""Requests about topics and configurations in frames by hand, for tests that send many of them to a controller."""

import struct
from collections.abc import Mapping

from harness.frames import CREATE_TOPICS, TAGS, Connection, array, text

INCREMENTAL_ALTER_CONFIGS = 44
TOPIC, BROKER = 2, 4
SET, DELETE = 0, 1


def create(connection: Connection, name: str, partitions: int, replicas: int) -> int:
    """Creates a topic that the controller places; gives back the error code."""
    topic = text(name) + struct.pack(">ih", partitions, replicas) + array([]) + array([]) + TAGS
    answer = connection.call(CREATE_TOPICS, 7, array([topic]) + struct.pack(">i?", 30_000, False) + TAGS)
    answer.take("i")
    answer.varint()
    answer.text()
    return answer.take("16xh")


def set_config(connection: Connection, name: str, key: str, value: str) -> int:
    """Sets a key of a topic's configuration; gives back the error code."""
    return alter_configs(connection, TOPIC, name, {key: value})


def set_broker_defaults(connection: Connection, values: Mapping[str, str | None]) -> int:
    """Sets defaults for all brokers, and deletes those with the value None; gives back the error code."""
    return alter_configs(connection, BROKER, "", values)


def alter_configs(connection: Connection, resource_type: int, name: str, values: Mapping[str, str | None]) -> int:
    configs = [
        text(key) + struct.pack(">b", DELETE if value is None else SET) + text(value) + TAGS for key, value in values.items()
    ]
    resource = struct.pack(">b", resource_type) + text(name) + array(configs) + TAGS
    answer = connection.call(INCREMENTAL_ALTER_CONFIGS, 1, array([resource]) + b"\0" + TAGS)
    answer.take("i")
    answer.varint()
    return answer.take("h")
