"""Requests about topics in frames by hand, for tests that send many of them to a controller."""

import struct

from harness.frames import CREATE_TOPICS, TAGS, Connection, array, text

INCREMENTAL_ALTER_CONFIGS = 44
TOPIC, SET = 2, 0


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
    config = text(key) + struct.pack(">b", SET) + text(value) + TAGS
    resource = struct.pack(">b", TOPIC) + text(name) + array([config]) + TAGS
    answer = connection.call(INCREMENTAL_ALTER_CONFIGS, 1, array([resource]) + b"\0" + TAGS)
    answer.take("i")
    answer.varint()
    return answer.take("h")
