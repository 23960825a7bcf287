"""A Kafka connection with a PLAIN login from a chosen host, whose requests and responses are dictionaries."""

import struct
import uuid
from typing import Any

from cost.kafka_codec import FORMATS, Field, encode_value, message
from harness.frames import TAGS, Connection, Reader, varint
from user_views.names import Caller

type Json = dict[str, Any]

SASL_HANDSHAKE = 17
# All of these versions are flexible.
VERSIONS = {
    "AllocateProducerIds": 0,
    "AlterClientQuotas": 1,
    "AlterReplicaLogDirs": 2,
    "AlterUserScramCredentials": 0,
    "BrokerHeartbeat": 1,
    "BrokerRegistration": 4,
    "CreateAcls": 3,
    "CreateDelegationToken": 3,
    "CreatePartitions": 3,
    "CreateTopics": 7,
    "DeleteAcls": 3,
    "DeleteTopics": 6,
    "DescribeAcls": 3,
    "DescribeClientQuotas": 1,
    "DescribeCluster": 2,
    "DescribeConfigs": 4,
    "DescribeDelegationToken": 3,
    "DescribeUserScramCredentials": 0,
    "ExpireDelegationToken": 2,
    "IncrementalAlterConfigs": 1,
    "Metadata": 12,
    "SaslAuthenticate": 2,
    "UnregisterBroker": 0,
}
EMPTY_VALUES = {"string": "", "bytes": b"", "uuid": uuid.UUID(int=0)}


class KafkaClient:
    def __init__(self, address: str, caller: Caller) -> None:
        self.connection = Connection(address, source_host=caller.host)
        handshake = struct.pack(">hhihh5s", SASL_HANDSHAKE, 1, 0, -1, 5, b"PLAIN")
        self.connection.socket.sendall(struct.pack(">i", len(handshake)) + handshake)
        self.connection.receive(*struct.unpack(">i", self.connection.receive(4)))
        self.require("SaslAuthenticate", auth_bytes=f"\0{caller.user}\0{caller.password}".encode())

    def call(self, api: str, **values: Any) -> Json:
        """A field without a value is null if it can be, and else empty or zero."""
        request = message(f"{api}Request", VERSIONS[api])
        reader = self.connection.call(request.key, request.version, encode_struct(request.fields, values))
        return decode_struct(message(f"{api}Response", request.version).fields, reader)

    def require(self, api: str, **values: Any) -> Json:
        """Ends the run if the response, or an element of one of its lists, has an error."""
        response = self.call(api, **values)
        elements = [it for value in response.values() if isinstance(value, list) for it in value]
        if any(it.get("error_code") for it in [response, *elements]):
            raise SystemExit(f"{api} failed. The request was {values}, and the response {response}.")
        return response

    def close(self) -> None:
        self.connection.socket.close()


def encode_struct(fields: tuple[Field, ...], values: Json) -> bytes:
    assert set(values) <= {field.name for field in fields}, f"{values} has a field that the schema lacks"
    return b"".join(encode_field(field, values.get(field.name)) for field in fields if field.tag is None) + TAGS


def encode_field(field: Field, value: Any) -> bytes:
    def encode_element(element: Any) -> bytes:
        return encode_struct(field.fields, element) if field.fields else encode_value(field.kind, element, True)

    if value is None and field.is_nullable:
        return b"\0"
    if field.is_list:
        return varint(len(value or []) + 1) + b"".join(map(encode_element, value or []))
    return encode_element(EMPTY_VALUES.get(field.kind, 0) if value is None else value)


def decode_struct(fields: tuple[Field, ...], reader: Reader) -> Json:
    values: Json = {}
    for field in fields:
        if field.tag is None and field.is_list:
            values[field.name] = [decode_element(field, reader) for _ in range(reader.varint() - 1)]
        elif field.tag is None:
            values[field.name] = decode_element(field, reader)
    reader.tags()
    return values


def decode_element(field: Field, reader: Reader) -> Any:
    match field.kind:
        case "struct":
            return decode_struct(field.fields, reader)
        case "string":
            return reader.text()
        case "bytes":
            return reader.skip(reader.varint() - 1)
        case "uuid":
            return uuid.UUID(bytes=reader.skip(16))
        case kind:
            return reader.take(FORMATS[kind])
