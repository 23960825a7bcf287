"""A client's connection: TLS with any certificate, SASL logins by hand, and requests that need different rights."""

import base64
import hashlib
import hmac
import os
import ssl
import struct
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Self

from harness.frames import TAGS, Connection, Reader, array, text, varint

TIMEOUT_SECONDS = 30
SASL_HANDSHAKE, SASL_AUTHENTICATE = 17, 36
CLUSTER, TOPIC, LITERAL, ALL, ALLOW, ANY = 2, 2, 3, 2, 3, 1
CLUSTER_NAME = "kafka-cluster"
ITERATIONS = 4096
HASHES = {"SCRAM-SHA-256": (1, "sha256"), "SCRAM-SHA-512": (2, "sha512")}
# Clients that may send these requests get the error for a wrong cluster id, so that nothing changes.
OTHER_CLUSTER = "another-cluster"
METADATA_TOPIC_ID = uuid.UUID(int=1).bytes


class RefusedError(Exception):
    """The controller let nobody in."""


class Session(Connection):
    """One connection to a port of 127.0.0.1."""

    def __init__(self, port: int, tls: ssl.SSLContext | None) -> None:
        super().__init__(f"127.0.0.1:{port}", TIMEOUT_SECONDS)
        if tls:
            self.socket = tls.wrap_socket(self.socket)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def log_in(self, mechanism: str, messages: Messages) -> None:
        """Exchanges these messages; the error says how far it came."""
        name = mechanism.encode()
        # Older than tagged fields.
        head = struct.pack(">hhihh", SASL_HANDSHAKE, 1, -1, -1, len(name)) + name
        self.socket.sendall(struct.pack(">i", len(head)) + head)
        code = Reader(self.receive(struct.unpack(">i", self.receive(4))[0])).take("4xh")
        if code:
            raise RefusedError(f"SaslHandshake {code}")
        answer = b""
        while (message := messages(answer)) is not None:
            reader = self.call(SASL_AUTHENTICATE, 2, varint(len(message) + 1) + message + TAGS)
            code = reader.take("h")
            if code:
                raise RefusedError(f"SaslAuthenticate {code}")
            reader.text()
            answer = reader.skip(reader.varint() - 1)


# From the last answer to the next message; None at the end.
Messages = Callable[[bytes], bytes | None]


def in_turn(*messages: bytes) -> Messages:
    left = iter(messages)
    return lambda _answer: next(left, None)


def plain(user: str, password: str, speaks_for: str = "") -> Messages:
    return in_turn(f"{speaks_for}\0{user}\0{password}".encode())


def bearer(token: str, speaks_for: str = "") -> Messages:
    """A refusal comes with an answer that the client has to confirm."""
    first = f"n,{speaks_for and 'a=' + speaks_for},\1auth=Bearer {token}\1\1".encode()
    left = iter([first])
    return lambda answer: next(left, b"\1" if answer else None)


def scram(mechanism: str, user: str, password: str, speaks_for: str = "") -> Messages:
    """RFC 5802."""
    hash_name = HASHES[mechanism][1]
    nonce = base64.b64encode(os.urandom(12)).decode()
    head = f"n,{speaks_for and 'a=' + speaks_for},"
    first = f"n={user.replace('=', '=3D').replace(',', '=2C')},r={nonce}"

    def sign(key: bytes, what: bytes) -> bytes:
        return hmac.digest(key, what, hash_name)

    def messages(answer: bytes) -> bytes | None:
        if not answer:
            return (head + first).encode()
        if answer.startswith(b"v="):
            return None
        said = dict(part.split("=", 1) for part in answer.decode().split(","))
        if "i" not in said:
            raise RefusedError(f"SCRAM {said.get('e')}")
        salt, iterations = base64.b64decode(said["s"]), int(said["i"])
        key = sign(hashlib.pbkdf2_hmac(hash_name, password.encode(), salt, iterations), b"Client Key")
        bare = f"c={base64.b64encode(head.encode()).decode()},r={said['r']}"
        signed = f"{first},{answer.decode()},{bare}".encode()
        proof = bytes(a ^ b for a, b in zip(key, sign(hashlib.new(hash_name, key).digest(), signed), strict=True))
        return f"{bare},p={base64.b64encode(proof).decode()}".encode()

    return messages


def tls_context(pem: str | None) -> ssl.SSLContext:
    """Shows this file's certificate, whatever openssl thinks of it, and asks nothing of the controller's."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    if pem:
        context.load_cert_chain(pem)
    return context


@dataclass(frozen=True)
class Request:
    """What is sent, and where its answer has the error code."""

    key: int
    version: int
    body: bytes
    code: Callable[[Reader], int]

    def ask(self, session: Session) -> int:
        return self.code(session.call(self.key, self.version, self.body))


def behind_throttle(answer: Reader) -> int:
    return answer.take("4xh")


def of_first(answer: Reader) -> int:
    """Of the first of its results."""
    answer.take("4x")
    answer.varint()
    return answer.take("h")


def of_topic(answer: Reader) -> int:
    answer.take("4x")
    answer.varint()
    answer.text()
    return answer.take("16xh")


def of_envelope(answer: Reader) -> int:
    """That of the request in it, unless it was refused itself."""
    inner = answer.skip(max(answer.varint() - 1, 0))
    return answer.take("h") or struct.unpack_from(">h", inner, 10)[0]


def acl(resource: int, name: str, principal: str, operation: int, permission: int = ALLOW) -> bytes:
    words = struct.pack(">b", resource) + text(name) + struct.pack(">b", LITERAL)
    return words + text(principal) + text("*") + struct.pack(">bb", operation, permission) + TAGS


# No ACL has an empty resource name.
NO_ACL = acl(TOPIC, "", "User:eve", ALL)


def create_acls(*acls: bytes) -> Request:
    return Request(30, 3, array(list(acls)) + TAGS, of_first)


def set_password(mechanism: str, user: str, password: str) -> Request:
    number, hash_name = HASHES[mechanism]
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac(hash_name, password.encode(), salt, ITERATIONS)
    change = text(user) + struct.pack(">bi", number, ITERATIONS) + array_of_bytes(salt) + array_of_bytes(salted) + TAGS

    def code(answer: Reader) -> int:
        answer.take("4x")
        answer.varint()
        answer.text()
        return answer.take("h")

    return Request(51, 0, array([]) + array([change]) + TAGS, code)


def array_of_bytes(value: bytes) -> bytes:
    return varint(len(value) + 1) + value


def create_topic(name: str) -> bytes:
    """Judged, and not made."""
    topic = text(name) + struct.pack(">ih", 1, 1) + array([]) + array([]) + TAGS
    return array([topic]) + struct.pack(">i?", 10_000, True) + TAGS


def register_broker() -> bytes:
    body = struct.pack(">i", 7) + text(OTHER_CLUSTER) + uuid.UUID(int=7).bytes + array([]) + array([])
    return body + text(None) + b"\0" + array([]) + struct.pack(">q", -1) + TAGS


def fetch_metadata_log() -> bytes:
    partition = struct.pack(">iiqiqi", 0, -1, 0, -1, -1, 1024) + TAGS
    topic = METADATA_TOPIC_ID + array([partition]) + TAGS
    cluster = text(OTHER_CLUSTER)
    tags = varint(1) + varint(0) + varint(len(cluster)) + cluster
    return struct.pack(">iiibii", 0, 0, 1024, 0, 0, -1) + array([topic]) + array([]) + text("") + tags


def describe_acls() -> bytes:
    return (
        struct.pack(">b", ANY) + text(None) + struct.pack(">b", ANY) + text(None) * 2 + struct.pack(">bb", 1, 1) + TAGS
    )


def envelope(user: str) -> bytes:
    """CreateAcls for somebody else, as brokers pass it on."""
    inner = struct.pack(">hhih", 30, 3, 1, -1) + TAGS + array([NO_ACL]) + TAGS
    principal = struct.pack(">h", 0) + text("User") + text(user) + b"\0" + TAGS
    return array_of_bytes(inner) + array_of_bytes(principal) + array_of_bytes(b"\x7f\0\0\1") + TAGS


def requests(super_user: str) -> dict[str, Request]:
    """What every client asks; none changes anything."""
    client = text("differential") + text("1")
    topics = array([text("__cluster_metadata") + array([struct.pack(">i", 0) + TAGS]) + TAGS])
    return {
        "ApiVersions": Request(18, 3, client + TAGS, lambda answer: answer.take("h")),
        "DescribeCluster": Request(60, 1, struct.pack(">?b", False, 2) + TAGS, behind_throttle),
        "DescribeAcls": Request(29, 3, describe_acls(), behind_throttle),
        "CreateAcls": create_acls(NO_ACL),
        "CreateTopics": Request(19, 7, create_topic("orders"), of_topic),
        "DescribeQuorum": Request(55, 2, topics + TAGS, lambda answer: answer.take("h")),
        "BrokerRegistration": Request(62, 4, register_broker(), behind_throttle),
        "Fetch": Request(1, 17, fetch_metadata_log(), behind_throttle),
        "Envelope": Request(58, 0, envelope(super_user), of_envelope),
    }


def principal(session: Session) -> str:
    """The response to CreateDelegationToken has the principal, even if tokens are disabled."""
    answer = session.call(38, 3, text(None) * 2 + array([]) + struct.pack(">q", -1) + TAGS)
    answer.take("h")
    return f"{answer.text()}:{answer.text()}"
