"""Who comes to a listener: with which certificate, and with which login."""

import ssl
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

from certificate_kinds import Certificates
from session import (
    HASHES,
    Messages,
    RefusedError,
    Session,
    bearer,
    in_turn,
    plain,
    principal,
    requests,
    scram,
    tls_context,
)
from token_kinds import Provider

# No login is renewed within a second.
RENEWED_SECONDS = 1.1
# The users of PLAIN. Controllers log in to each other as the first.
PASSWORDS = {
    "controller": "controller-secret",
    "setup": "setup-secret",
    "admin": "admin-secret",
    "alice": "alice-secret",
    "bob smith": "bob-secret",
    "j\u00fcrgen": 'p\u00e4ss "w\\rt',
}
# Passwords of the metadata log, in the order in which they are set.
COMMITTED = [
    ("SCRAM-SHA-256", "admin", "admin-secret"),
    ("SCRAM-SHA-512", "admin", "admin-secret"),
    ("SCRAM-SHA-256", "alice", "alice-secret"),
    ("SCRAM-SHA-512", "alice", "old-secret"),
    ("SCRAM-SHA-512", "alice", "alice-secret"),
    ("SCRAM-SHA-512", "bob smith", "bob-secret"),
    ("SCRAM-SHA-256", "j\u00fcrgen", PASSWORDS["j\u00fcrgen"]),
    ("SCRAM-SHA-512", "controller", "changed-secret"),
]


@dataclass(frozen=True)
class Login:
    """A user, a password, and the authorization id."""

    user: str
    password: str
    speaks_for: str = ""


LOGINS = {
    "alice": Login("alice", "alice-secret"),
    "a super user": Login("admin", "admin-secret"),
    "the controller's own": Login("controller", "controller-secret"),
    "the controller's own, as changed": Login("controller", "changed-secret"),
    "a name with a blank": Login("bob smith", "bob-secret"),
    "a wrong password": Login("admin", "alice-secret"),
    "an old password": Login("alice", "old-secret"),
    "the beginning of a password": Login("admin", "admin"),
    "a blank behind the password": Login("admin", "admin-secret "),
    "no password": Login("admin", ""),
    "no user": Login("", "admin-secret"),
    "an unknown user": Login("eve", "admin-secret"),
    "a blank behind the user": Login("admin ", "admin-secret"),
    "a blank before the user": Login(" admin", "admin-secret"),
    "U+00A0 behind the user": Login("admin\u00a0", "admin-secret"),
    "other letters": Login("Admin", "admin-secret"),
    # RFC 4013 makes admin of both.
    "a wide letter": Login("\uff41dmin", "admin-secret"),
    "a soft hyphen": Login("ad\u00admin", "admin-secret"),
    "an umlaut": Login("j\u00fcrgen", PASSWORDS["j\u00fcrgen"]),
    "an umlaut of two letters": Login("ju\u0308rgen", PASSWORDS["j\u00fcrgen"]),
    "for itself": Login("alice", "alice-secret", "alice"),
    "for a super user": Login("alice", "alice-secret", "admin"),
}


@dataclass
class Listener:
    """What one says of those who come; keys stand without its prefix."""

    name: str
    protocol: str
    # For people, and for known.txt.
    words: list[str] = field(default_factory=list)
    keys: dict[str, str | None] = field(default_factory=dict)
    mechanisms: list[str] = field(default_factory=list)
    # Its certificate.
    node: str = ""

    def __str__(self) -> str:
        return ", ".join([self.protocol, *self.words])

    @property
    def asks_for_certificates(self) -> bool:
        return self.keys.get("ssl.client.auth") != "none"

    def lines(self) -> Iterator[str]:
        for key, value in self.keys.items():
            if value is not None:
                yield f"listener.name.{self.name.lower()}.{key}={value}"


@dataclass(frozen=True)
class Client:
    """One that comes to a listener."""

    name: str
    certificate: str | None = None
    mechanism: str | None = None
    # None: it asks before it has proved anything.
    login: str | None = None
    # The user of its re-authentication on the same connection.
    then: str | None = None


@dataclass(frozen=True)
class Outcome:
    """What it was told."""

    refusal: str | None
    principal: str = ""
    codes: tuple[tuple[str, int | str], ...] = ()


class ClientKinds:
    """Clients of all kinds, with what they need."""

    def __init__(self, certificates: Certificates, provider: Provider) -> None:
        self.certificates, self.provider = certificates, provider
        self.contexts: dict[str | None, ssl.SSLContext] = {None: tls_context(None)}
        self.requests = requests("setup")

    def of(self, listener: Listener) -> Iterator[Client]:
        """All that make sense there."""
        has_tls = listener.protocol.endswith("SSL")
        if not listener.mechanisms:
            yield Client("no certificate" if has_tls else "anybody")
            for name in self.certificates.kinds if has_tls else ():
                # Where nobody asks for one, one is as good as the other.
                if listener.asks_for_certificates or name == "signed, a super user's":
                    yield Client(
                        "the node's own certificate" if name == listener.node else f"certificate: {name}", name
                    )
            return
        card = "signed" if has_tls else None
        yield Client("no login", card)
        for mechanism in ("PLAIN", *HASHES, "OAUTHBEARER"):
            names = self.provider.tokens if mechanism == "OAUTHBEARER" else LOGINS
            for name in names if mechanism in listener.mechanisms else list(names)[:1]:
                yield Client(f"{mechanism}: {name}", card, mechanism, name)
        mechanism = listener.mechanisms[0]
        yield Client(f"{mechanism}: chosen, and no login", card, mechanism)
        if mechanism != "OAUTHBEARER":
            for then in ("alice", "a super user"):
                yield Client(f"{mechanism}: alice, then {then}", card, mechanism, "alice", then)
        if has_tls:
            name = "good" if mechanism == "OAUTHBEARER" else "alice"
            for card in (None, "its own signer, unknown", "signed, a super user's", "the node's subject"):
                yield Client(f"{mechanism}, certificate: {card or 'none'}", card, mechanism, name)

    def codes(self, session: Session) -> Iterator[tuple[str, int | str]]:
        for name, request in self.requests.items():
            try:
                yield name, request.ask(session)
            except OSError:
                yield name, "closed"
                return

    def messages(self, mechanism: str, name: str | None) -> Messages:
        if name is None:
            return in_turn()
        if mechanism == "OAUTHBEARER":
            return bearer(self.provider.tokens[name])
        login = LOGINS[name]
        if mechanism == "PLAIN":
            return plain(login.user, login.password, login.speaks_for)
        return scram(mechanism, login.user, login.password, login.speaks_for)

    def context(self, certificate: str | None) -> ssl.SSLContext:
        if certificate not in self.contexts:
            self.contexts[certificate] = tls_context(self.certificates.pem(certificate or ""))
        return self.contexts[certificate]

    def connect(self, client: Client, port: int, protocol: str) -> Outcome:
        """Connects, logs in, and asks everything."""
        tls = self.context(client.certificate) if protocol.endswith("SSL") else None
        try:
            with Session(port, tls) as session:
                if client.mechanism:
                    session.log_in(client.mechanism, self.messages(client.mechanism, client.login))
                    if client.then:
                        time.sleep(RENEWED_SECONDS)
                        session.log_in(client.mechanism, self.messages(client.mechanism, client.then))
                return Outcome(None, principal(session), tuple(self.codes(session)))
        except TimeoutError:
            return Outcome("no answer")
        except (RefusedError, OSError) as error:
            return Outcome(f"{type(error).__name__}: {error}")
