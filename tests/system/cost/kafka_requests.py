"""The template of a Kafka request, from its schema, and the limits of its size."""

import re
import uuid
from functools import cache
from pathlib import Path as FilePath
from typing import Any

from cost import templates as t
from cost.kafka_codec import Field, Message, message

TABLE_OF_APIS = FilePath("src/core/api/supported_apis.rs")
STRING_BYTES_MAX = 32_767
FRAME_BYTES_MAX = 100 << 20
# What the requests of clients may take of the memory budget (src/yakt/wire/memory_budget.rs), less a margin.
BUDGET_BYTES = 380 << 20
# What src/core/api/message_schemas.rs charges for an element of a list, and for its element in the response.
ELEMENT_BYTES = {"struct": 192, "string": 32, "uuid": 16, "int64": 8, "int32": 4, "int8": 1}
RESPONSE_ELEMENT_BYTES = 192
LISTS_WITHOUT_RESPONSE = ("broker_ids", "replicas", "new_isr", "new_isr_with_epochs")

# The value of a field that a form does not name: by its name, else by its entity type, else by its default or its type.
BY_NAME = {
    "broker_epoch": t.BROKER_EPOCH,
    "cluster_id": t.CLUSTER_ID,
    "current_leader_epoch": t.LEADER_EPOCH,
    "host": "127.0.0.1",
    "port": t.CLOSED_PORT,
    "topic_id": t.TOPIC_ID,
    "principal_type": "User",
    "timeout_ms": 60_000,
    **dict.fromkeys(["index", "partition", "partitions", "partition_index", "partition_indexes"], t.NUMBER),
}
BY_ENTITY = {"topicName": t.TOPIC, "brokerId": t.BROKER}
BY_KIND = {"string": t.NAME, "bytes": b"bytes", "uuid": uuid.UUID(int=0), "bool": False, "float64": 1e9}


@cache
def api_versions() -> dict[str, range]:
    """The table of APIs of this tree."""
    rows = re.findall(r"\(ApiKey::(\w+), (\d+)\.\.=(\d+),", TABLE_OF_APIS.read_text())
    return {name: range(int(first), int(last) + 1) for name, first, last in rows}


def request_schema(api: str, version: int | None = None) -> Message:
    return message(f"{api}Request", api_versions()[api][-1] if version is None else version)


def build_template(fields: tuple[Field, ...], values: dict[str, Any], parent: str = "") -> dict[str, Any]:
    """Each list has one element. A key of `values` is the name of a field, or `parent.name`."""
    template = {}
    for field in fields:
        key = next((key for key in (f"{parent}.{field.name}", field.name) if key in values), None)
        if key is None:
            element = build_template(field.fields, values, field.name) if field.fields else default_value(field)
            template[field.name] = [element] if field.is_list else element
        elif field.fields and isinstance(values[key], list):
            template[field.name] = [build_template(field.fields, values | it, field.name) for it in values[key]]
        else:
            template[field.name] = values[key]
    return template


def default_value(field: Field) -> Any:
    for table, key in ((BY_NAME, field.name), (BY_ENTITY, field.entity), (BY_KIND, field.kind)):
        if key in table:
            return table[key]
    return int(str(field.default or 0), 0)


def field_at(schema: Message, path: t.Path) -> Field:
    fields = schema.fields
    for name in (step for step in path if isinstance(step, str)):
        field = next(field for field in fields if field.name == name)
        fields = field.fields
    return field


def charged_bytes(field: Field, element: Any) -> int:
    """What one element of this list takes of the memory budget, beyond its encoded bytes."""
    own_bytes = ELEMENT_BYTES[field.kind] + (0 if field.name in LISTS_WITHOUT_RESPONSE else RESPONSE_ELEMENT_BYTES)
    lists = [child for child in field.fields if child.is_list]
    return own_bytes + sum(charged_bytes(child, it) for child in lists for it in element[child.name] or [])
