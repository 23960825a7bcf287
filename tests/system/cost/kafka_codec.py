"""Encodes templates as Kafka requests and reads responses, by the message schemas of Apache Kafka."""

import json
import re
import struct
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from cost.templates import DISTINCT_ELEMENTS_MAX, Facts, Grown, Series, identifying_paths, replace, resolve
from harness.frames import Reader, varint

SCHEMAS = Path("target/compat/schemas/message")
FORMATS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
# An outcome is the first error among so many values of a response.
OUTCOME_VALUES_MAX = 500


@dataclass(frozen=True)
class Field:
    """A field in one version. The `kind` of a list is that of its elements, and "struct" has `fields`."""

    name: str
    kind: str
    is_list: bool
    is_nullable: bool
    tag: int | None
    default: Any
    entity: str
    fields: tuple[Field, ...]


@dataclass(frozen=True, eq=False)
class Message:
    """The schema of a request or a response in one version."""

    key: int
    version: int
    is_flexible: bool
    fields: tuple[Field, ...]


@dataclass(frozen=True)
class Column:
    """The place of a series in the encoded element of a list."""

    series: Series


@cache
def message(name: str, version: int) -> Message:
    schema = json.loads(re.sub(r"(?m)^\s*//.*$", "", (SCHEMAS / f"{name}.json").read_text()))
    shared_structs = {it["name"]: it["fields"] for it in schema.get("commonStructs", [])}

    def includes(versions: str) -> bool:
        if versions == "none":
            return False
        first, _, last = versions.replace("+", "-32767").partition("-")
        return int(first) <= version <= int(last or first)

    def convert(field: dict[str, Any]) -> Field:
        kind = field["type"].removeprefix("[]")
        children = field.get("fields", shared_structs.get(kind))
        return Field(
            name=re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", field["name"]).lower(),
            kind="struct" if children else kind.replace("records", "bytes"),
            is_list=field["type"].startswith("[]"),
            is_nullable=includes(field.get("nullableVersions", "none")),
            tag=int(field["tag"]) if "tag" in field else None,
            default=field.get("default"),
            entity=field.get("entityType", ""),
            fields=convert_all(children or []),
        )

    def convert_all(fields: list[dict[str, Any]]) -> tuple[Field, ...]:
        return tuple(convert(field) for field in fields if includes(field["versions"]))

    is_flexible = includes(schema["flexibleVersions"])
    return Message(schema.get("apiKey", -1), version, is_flexible, convert_all(schema["fields"]))


def encode_length(length: int, form: str, is_flexible: bool) -> bytes:
    return varint(length + 1) if is_flexible else struct.pack(form, length)


def encode_value(kind: str, value: Any, is_flexible: bool) -> bytes:
    if kind == "uuid":
        return value.bytes
    if kind in FORMATS:
        return struct.pack(">" + FORMATS[kind], value)
    data = value.encode() if isinstance(value, str) else value
    form = ">h" if kind == "string" else ">i"
    return encode_length(-1 if data is None else len(data), form, is_flexible) + (data or b"")


@cache
def column_bytes(series: Series, kind: str, is_flexible: bool, facts: Facts, first_index: int) -> bytearray:
    """The encoded values of a series so far. Callers append to it."""
    return bytearray()


class Encoder:
    def __init__(self, is_flexible: bool, facts: Facts) -> None:
        self.is_flexible, self.facts = is_flexible, facts
        self.output = bytearray()
        # The columns in the output, each with its position, its width and its kind.
        self.columns: list[tuple[int, int, Series, str]] = []

    def write_struct(self, fields: tuple[Field, ...], values: dict[str, Any]) -> None:
        for field in fields:
            if field.tag is None:
                self.write_field(field, values[field.name])
        if not self.is_flexible:
            return
        tagged = [field for field in fields if field.tag is not None and values[field.name] is not None]
        self.output += varint(len(tagged))
        for field in tagged:
            content = Encoder(True, self.facts)
            content.write_field(field, values[field.name])
            self.output += varint(field.tag) + varint(len(content.output)) + content.output

    def write_field(self, field: Field, value: Any) -> None:
        if not field.is_list:
            if field.kind == "struct" and field.is_nullable:
                self.output += b"\xff" if value is None else b"\x01"
            if field.kind != "struct" or value is not None:
                self.write_element(field, value)
        elif isinstance(value, Grown):
            self.output += encode_length(value.count, ">i", self.is_flexible)
            self.output += self.grown_elements(field, value)
        else:
            self.output += encode_length(-1 if value is None else len(value), ">i", self.is_flexible)
            for element in value or []:
                self.write_element(field, element)

    def write_element(self, field: Field, value: Any) -> None:
        if field.kind == "struct":
            return self.write_struct(field.fields, value)
        leaf = value.series if isinstance(value, Column) else value
        data = encode_value(field.kind, resolve(leaf, self.facts, 0), self.is_flexible)
        if isinstance(value, Column):
            self.columns.append((len(self.output), len(data), value.series, field.kind))
        self.output += data

    def grown_elements(self, field: Field, grown: Grown) -> bytearray:
        """Repeats one encoded element and overwrites its columns, because a million encodings would take seconds."""
        element = grown.element
        if grown.first_index is not None:
            for path in identifying_paths(element):
                element = replace(element, path, Column)
        one = Encoder(self.is_flexible, self.facts)
        one.write_element(field, element)
        count, stride = min(grown.count, DISTINCT_ELEMENTS_MAX), len(one.output)
        elements = one.output * count
        for position, width, series, kind in one.columns:
            column = column_bytes(series, kind, self.is_flexible, self.facts, grown.first_index)
            for index in range(grown.first_index + len(column) // width, grown.first_index + count):
                column += encode_value(kind, series.value(self.facts, index), self.is_flexible)
            for byte in range(width):
                elements[position + byte :: stride] = column[byte : count * width : width]
        repetitions, remainder = divmod(grown.count, max(count, 1))
        return elements * repetitions + elements[: remainder * stride]


def encode_request(schema: Message, values: dict[str, Any], facts: Facts) -> bytes:
    """The header and the body."""
    encoder = Encoder(schema.is_flexible, facts)
    encoder.output += struct.pack(">hhih4s", schema.key, schema.version, 1, 4, b"cost") + b"\0" * schema.is_flexible
    encoder.write_struct(schema.fields, values)
    return bytes(encoder.output)


def in_envelope(request: bytes, facts: Facts) -> bytes:
    """The request as a broker forwards it for a user who has logged in."""
    principal = b"\0\0\x05User\x06admin\0\0"
    values = {"request_data": request, "request_principal": principal, "client_host_address": bytes([127, 0, 0, 1])}
    return encode_request(message("EnvelopeRequest", 0), values, facts)


def frame(request: bytes) -> bytes:
    return struct.pack(">i", len(request)) + request


def response_values(api: str, version: int, response: bytes) -> Iterator[tuple[str, Any]]:
    """The name and the value of each simple field, in the order of the response, which has no frame."""
    schema, reader = message(f"{api}Response", version), Reader(response)

    def read_length(form: str) -> int:
        return reader.varint() - 1 if schema.is_flexible else reader.take(form)

    def read_struct(fields: tuple[Field, ...]) -> Iterator[tuple[str, Any]]:
        for field in fields:
            if field.tag is not None:
                continue
            count = read_length("i") if field.is_list else 1
            if field.kind == "struct" and field.is_nullable and not field.is_list:
                count = reader.take("b")
            for _ in range(count):
                if field.kind == "struct":
                    yield from read_struct(field.fields)
                elif field.kind in FORMATS:
                    yield field.name, reader.take(FORMATS[field.kind])
                elif field.kind == "uuid":
                    yield field.name, uuid.UUID(bytes=reader.take("16s"))
                else:
                    yield field.name, reader.skip(max(0, read_length("h" if field.kind == "string" else "i")))
        if schema.is_flexible:
            reader.tags()

    reader.skip(4)
    if schema.is_flexible and api != "ApiVersions":
        reader.tags()
    return read_struct(schema.fields)


def without_envelope(response: bytes) -> bytes:
    return next(response_values("Envelope", 0, response))[1]


def first_error(api: str, version: int, response: bytes) -> int:
    """The first error code in the beginning of a response, or 0."""
    try:
        for _, (name, value) in zip(range(OUTCOME_VALUES_MAX), response_values(api, version, response)):
            if name.endswith("error_code") and value != 0:
                return value
    except struct.error:
        pass  # Only the beginning of a long response is kept.
    return 0
