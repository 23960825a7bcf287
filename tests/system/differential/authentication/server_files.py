"""What a controller's file may say of listeners, certificates, logins and rights, drawn by chance."""

import random
import socket
from dataclasses import dataclass

from certificate_kinds import Certificates
from client_kinds import PASSWORDS, Listener
from sides import Kafka, data_folder
from token_kinds import ISSUER, Provider

from harness import ports
from harness.identity_provider import AUDIENCE

STORE_PASSWORD = "store-secret"
# By this one both are given ACLs and passwords.
SETUP = "SETUP"
SETUP_MECHANISMS = ["PLAIN", "SCRAM-SHA-512"]
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SECURITY = "org.apache.kafka.common.security"
PLAIN = f"{SECURITY}.plain.PlainLoginModule required"
SCRAM = f"{SECURITY}.scram.ScramLoginModule required"
OAUTH = f"{SECURITY}.oauthbearer"

CLIENTS_TRUSTED = (
    "trusted, its own signer",
    "trusted, its own signer, without extensions",
    "trusted and over",
    "trusted, signed",
    "trusted, for servers only",
)
TRUSTED = {
    "the authority": ("authority",),
    "the authority and clients": ("authority", *CLIENTS_TRUSTED),
    "clients alone": CLIENTS_TRUSTED,
    "an intermediate alone": ("intermediate",),
    "all authorities": ("authority", "intermediate", "authority that may not sign", "authority that is over"),
}
RULES = {
    "the whole subject": "",
    "the name": "RULE:^CN=([^,]+),.*$/$1/,DEFAULT",
    "the name within acme": "RULE:^CN=([^,]+),O=acme$/$1/",
    "the name in small letters": "RULE:^CN=([^,]+).*$/$1/L,DEFAULT",
    "the last name": "RULE:^.*CN=([^,]+).*$/$1/,DEFAULT",
    "the name, twice at times": "RULE:(CN=)?([^,]*)(,O=acme)?/$2/,DEFAULT",
    "nothing for admins": "RULE:^CN=admin,.*$//,RULE:^(.*)$/$1/U",
}
USERS = (
    "User:admin",
    "User:alice",
    "User:client",
    "User:controller",
    "User:ANONYMOUS",
    "User:CN=admin,O=acme",
    "User:CN=client,O=acme",
    "User:CN=controller,O=acme",
)
SUPER_USERS = (*USERS, " User:admin ", "User:CN=admin, O=acme", "user:admin", "User:*", "User:Admin")
# Rights: a resource type of session.py, a name, an operation (3 READ to 13), 3 for ALLOW or 2 for DENY.
ACLS = (
    (2, "orders", 5, 3),
    (2, "*", 5, 2),
    *((4, "kafka-cluster", operation, 3) for operation in (2, 5, 7, 8, 9)),
    (4, "kafka-cluster", 8, 2),
)
OWN_LOGIN = f'{PLAIN} username="controller" password="controller-secret"'
# What may be wrong with a file, or look so; a listener of its own gets it.
ODD_TLS = {
    "no key store": {"ssl.keystore.type": None, "ssl.keystore.location": None, "ssl.keystore.password": None},
    "no trust store": {"ssl.truststore.type": None, "ssl.truststore.location": None, "ssl.truststore.password": None},
    "a trust store that is not there": {"ssl.truststore.location": "/nowhere/trusted"},
    "an unknown type of trust store": {"ssl.truststore.type": "BCFKS"},
    "a PEM trust store with a password": {"ssl.truststore.type": "PEM", "ssl.truststore.password": "secret"},
    "client.auth in capitals": {"ssl.client.auth": "REQUIRED"},
    "an unknown client.auth": {"ssl.client.auth": "want"},
    "a rule without an end": {"ssl.principal.mapping.rules": "RULE:^CN=([^,]+)"},
    "a rule in small letters": {"ssl.principal.mapping.rules": "rule:^CN=([^,]+).*$/$1/"},
    "a rule with an unknown flag": {"ssl.principal.mapping.rules": "RULE:^CN=([^,]+).*$/$1/X"},
    "an old TLS alone": {"ssl.enabled.protocols": "TLSv1"},
    "an unknown TLS": {"ssl.enabled.protocols": "TLSv1.2,TLSv9"},
    "an unknown cipher": {"ssl.cipher.suites": "TLS_NOTHING"},
    "a wrong password for the trust store": {"ssl.truststore.password": "wrong"},
    "no password for the trust store": {"ssl.truststore.password": None},
    "a wrong password for the key store": {"ssl.keystore.password": "wrong"},
    "an empty client.auth": {"ssl.client.auth": ""},
    "client.auth with a blank": {"ssl.client.auth": "required "},
    "an empty rule": {"ssl.principal.mapping.rules": ""},
    "rules with blanks": {"ssl.principal.mapping.rules": "RULE:^CN=([^,]+).*$/$1/L , DEFAULT"},
    "a rule with a slash": {"ssl.principal.mapping.rules": "RULE:^CN=([^,]+).*$/a\\\\/$1/,DEFAULT"},
    "another principal builder": {"principal.builder.class": "org.example.Builder"},
}
ODD_LOGINS = {
    "no mechanisms": {"sasl.enabled.mechanisms": None},
    "mechanisms in small letters": {"sasl.enabled.mechanisms": "plain"},
    "an unknown mechanism": {"sasl.enabled.mechanisms": "PLAIN,CRAM-MD5"},
    "a mechanism without a JAAS entry": {"sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256"},
    "mechanisms with blanks": {"sasl.enabled.mechanisms": " PLAIN "},
    "an empty mechanism": {"sasl.enabled.mechanisms": "PLAIN,"},
    "a mechanism twice": {"sasl.enabled.mechanisms": "PLAIN,PLAIN"},
    "an empty list of mechanisms": {"sasl.enabled.mechanisms": ""},
    "no time for logins": {"connections.max.reauth.ms": "-1"},
    "a JAAS user twice": {
        "plain.sasl.jaas.config": f'{OWN_LOGIN} user_admin="admin-secret" user_admin="alice-secret";'
    },
    "a JAAS user without password": {"plain.sasl.jaas.config": f'{OWN_LOGIN} user_admin="" user_="admin-secret";'},
    "an optional JAAS module": {
        "plain.sasl.jaas.config": f'{OWN_LOGIN} user_admin="admin-secret";'.replace("required", "OPTIONAL")
    },
    "two JAAS modules": {"plain.sasl.jaas.config": f'{OWN_LOGIN} user_admin="admin-secret"; {SCRAM};'},
    "no JAAS entry": {"plain.sasl.jaas.config": None},
    "a JAAS entry without its end": {"plain.sasl.jaas.config": f'{OWN_LOGIN} user_admin="admin-secret"'},
    "a JAAS password in digits": {"plain.sasl.jaas.config": f"{OWN_LOGIN} user_admin=1234;"},
    "a JAAS entry without users": {"plain.sasl.jaas.config": f"{OWN_LOGIN};"},
    "a JAAS entry for SCRAM": {"plain.sasl.jaas.config": f"{SCRAM};"},
    "an unknown JAAS module": {"plain.sasl.jaas.config": "org.example.Module required;"},
    "another callback handler": {"plain.sasl.server.callback.handler.class": "org.example.Handler"},
}
AT_PROVIDER = "sasl.oauthbearer."
ODD_TOKENS = {
    "no expected issuer": {f"{AT_PROVIDER}expected.issuer": None},
    "no expected audience": {f"{AT_PROVIDER}expected.audience": None},
    "an empty issuer": {f"{AT_PROVIDER}expected.issuer": ""},
    "an empty audience": {f"{AT_PROVIDER}expected.audience": ""},
    "neither issuer nor audience": {
        f"{AT_PROVIDER}expected.issuer": None,
        f"{AT_PROVIDER}expected.audience": None,
    },
    "any issuer": {
        f"{AT_PROVIDER}expected.issuer": None,
        f"{AT_PROVIDER}allow.unverified.issuer": "true",
    },
    "any audience": {
        f"{AT_PROVIDER}expected.audience": None,
        f"{AT_PROVIDER}allow.unverified.audience": "true",
    },
    "any issuer, and one expected": {f"{AT_PROVIDER}allow.unverified.issuer": "true"},
    "any audience, and one expected": {f"{AT_PROVIDER}allow.unverified.audience": "true"},
    "any issuer, in other words": {
        f"{AT_PROVIDER}expected.issuer": None,
        f"{AT_PROVIDER}allow.unverified.issuer": "yes",
    },
    "any issuer, said to be false": {
        f"{AT_PROVIDER}expected.issuer": None,
        f"{AT_PROVIDER}allow.unverified.issuer": "false",
    },
    "audiences with blanks": {f"{AT_PROVIDER}expected.audience": f"others , {AUDIENCE} "},
    "an issuer with a blank": {f"{AT_PROVIDER}expected.issuer": f"{ISSUER} "},
    "an issuer in other letters": {f"{AT_PROVIDER}expected.issuer": ISSUER.upper()},
    "another claim for scopes": {f"{AT_PROVIDER}scope.claim.name": "aud"},
    "an empty claim for the user": {f"{AT_PROVIDER}sub.claim.name": ""},
    "a negative skew": {f"{AT_PROVIDER}clock.skew.seconds": "-1"},
    "a day of skew": {f"{AT_PROVIDER}clock.skew.seconds": "86400"},
    "no keys": {f"{AT_PROVIDER}jwks.endpoint.url": None},
    "keys by another protocol": {f"{AT_PROVIDER}jwks.endpoint.url": "ftp://127.0.0.1/keys"},
    "another claim for the user": {f"{AT_PROVIDER}sub.claim.name": "name"},
    "no skew": {f"{AT_PROVIDER}clock.skew.seconds": "0"},
    "no handler, which takes tokens without signatures": {"oauthbearer.sasl.server.callback.handler.class": None},
}
ODD_COMMON = {
    "an unknown authorizer": {"authorizer.class.name": "org.example.Authorizer"},
    "super users without a type": {"super.users": "admin;User:setup"},
    "no super users": {"super.users": ""},
    "a super user without a name": {"super.users": "User:;User:setup"},
    "super users with blanks": {"super.users": "User:setup ; User:admin ;; "},
    "everyone, in capitals": {"allow.everyone.if.no.acl.found": "TRUE"},
    "an authorizer with a blank": {"authorizer.class.name": f"{AUTHORIZER} "},
    "an empty authorizer": {"authorizer.class.name": ""},
    "ZooKeeper's authorizer": {"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"},
    "no mechanism for controllers": {"sasl.mechanism.controller.protocol": None},
    "another mechanism for controllers": {"sasl.mechanism.controller.protocol": "GSSAPI"},
    "super users after commas": {"super.users": "User:admin,User:setup"},
    "everyone, in other words": {"allow.everyone.if.no.acl.found": "yes"},
    "a listener without a protocol": {"listener.security.protocol.map": "SETUP:SASL_PLAINTEXT"},
    "no protocols": {"listener.security.protocol.map": None},
}


class Maker:
    """Draws files that use these certificates and this provider."""

    def __init__(self, certificates: Certificates, provider: Provider, kafka: Kafka) -> None:
        self.certificates, self.provider, self.kafka = certificates, provider, kafka
        self.stores: dict[tuple[str, str], str] = {}

    def trust_store(self, kind: str, content: str) -> str:
        pem = self.certificates.bundle(TRUSTED[content])
        if kind == "PEM":
            return pem
        if (kind, content) not in self.stores:
            path = f"{pem}.{kind.lower()}"
            self.kafka.ask("trust", kind, pem, path, STORE_PASSWORD)
            self.stores[kind, content] = path
        return self.stores[kind, content]

    def tls(self, rng: random.Random, node: str) -> tuple[list[str], dict[str, str | None]]:
        trusted, kind = rng.choice(list(TRUSTED)), rng.choice(("PEM", "JKS", "PKCS12"))
        asks, rules = rng.choice(("none", "requested", "required", "required")), rng.choice(list(RULES))
        keys: dict[str, str | None] = {
            "ssl.truststore.type": kind,
            "ssl.truststore.location": self.trust_store(kind, trusted),
            "ssl.client.auth": asks,
            "ssl.principal.mapping.rules": RULES[rules] or None,
        }
        if kind != "PEM":
            keys["ssl.truststore.password"] = STORE_PASSWORD
        if rng.random() < 0.3:
            keys["ssl.enabled.protocols"] = "TLSv1.2"
        if rng.random() < 0.5:
            keys |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": self.certificates.pem(node)}
        else:
            store = self.certificates.key_store(node, STORE_PASSWORD)
            keys |= {
                "ssl.keystore.type": "PKCS12",
                "ssl.keystore.location": store,
                "ssl.keystore.password": STORE_PASSWORD,
            }
        return [f"client.auth={asks}", f"trusts {trusted} ({kind})", f"a user is {rules}"], keys

    def logins(self, mechanisms: list[str]) -> dict[str, str | None]:
        keys: dict[str, str | None] = {"sasl.enabled.mechanisms": ",".join(mechanisms)}
        own = 'username="controller" password="controller-secret"'
        if "PLAIN" in mechanisms:
            users = " ".join(f"{quoted(f'user_{user}')}={quoted(password)}" for user, password in PASSWORDS.items())
            keys["plain.sasl.jaas.config"] = f"{PLAIN} {own} {users};"
        for mechanism in mechanisms:
            if mechanism.startswith("SCRAM"):
                keys[f"{mechanism.lower()}.sasl.jaas.config"] = f"{SCRAM} {own};"
        if "OAUTHBEARER" in mechanisms:
            keys |= {
                "oauthbearer.sasl.jaas.config": f"{OAUTH}.OAuthBearerLoginModule required;",
                "oauthbearer.sasl.server.callback.handler.class": f"{OAUTH}.OAuthBearerValidatorCallbackHandler",
                "oauthbearer.sasl.login.callback.handler.class": f"{OAUTH}.OAuthBearerLoginCallbackHandler",
                f"{AT_PROVIDER}token.endpoint.url": f"{self.provider.address}/token",
                f"{AT_PROVIDER}client.credentials.client.id": "controller",
                f"{AT_PROVIDER}client.credentials.client.secret": "secret",
                f"{AT_PROVIDER}jwks.endpoint.url": f"{self.provider.address}/keys",
                f"{AT_PROVIDER}expected.issuer": ISSUER,
                f"{AT_PROVIDER}expected.audience": AUDIENCE,
            }
        return keys

    def listener(self, rng: random.Random, name: str, protocol: str, mechanisms: list[str], node: str) -> Listener:
        it = Listener(name, protocol, mechanisms=mechanisms, node=node)
        if protocol.startswith("SASL_"):
            it.words.append("+".join(mechanisms))
            it.keys |= self.logins(mechanisms)
            if rng.random() < 0.5:
                it.keys["connections.max.reauth.ms"] = "60000"
        if protocol.endswith("SSL"):
            words, keys = self.tls(rng, node)
            it.words += words
            it.keys |= keys
        return it

    def draw(self, rng: random.Random) -> ServerFile:
        node = rng.choice(("node", "node", "node without a name"))
        listeners = [Listener(SETUP, "SASL_PLAINTEXT", ["set-up"], self.logins(SETUP_MECHANISMS), SETUP_MECHANISMS)]
        protocols = ["SSL", rng.choice(("SSL", "PLAINTEXT")), rng.choice(("SASL_SSL", "SASL_PLAINTEXT"))]
        for number, protocol in enumerate(protocols):
            mechanisms = rng.sample(("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"), rng.randint(1, 3))
            sasl = mechanisms if protocol.startswith("SASL_") else []
            listeners.append(self.listener(rng, f"L{number}", protocol, sasl, node))
        common: dict[str, str | None] = {}
        if rng.random() < 0.8:
            super_users = rng.sample(SUPER_USERS, rng.randint(0, 3))
            common |= {
                "authorizer.class.name": AUTHORIZER,
                "super.users": ";".join(["User:setup", *super_users]),
                "allow.everyone.if.no.acl.found": rng.choice(("false", "false", "true")),
            }
        if rng.random() < 0.3:
            # It counts for SSL, and not for SASL_SSL.
            common["ssl.client.auth"] = "required"
            for listener in listeners:
                if listener.keys.pop("ssl.client.auth", None):
                    listener.words = [word for word in listener.words if not word.startswith("client.auth")]
        odd = rng.choice((None, None, None, ODD_TLS, ODD_LOGINS, ODD_TOKENS, ODD_TOKENS, ODD_COMMON))
        name = ""
        if odd:
            name = rng.choice(list(odd))
            if odd is ODD_COMMON:
                common |= odd[name]
                if name == "no protocols":
                    for listener in listeners:
                        listener.protocol, listener.mechanisms = "PLAINTEXT", []
            else:
                sasl = {id(ODD_TLS): [], id(ODD_LOGINS): ["PLAIN"], id(ODD_TOKENS): ["OAUTHBEARER"]}[id(odd)]
                listener = self.listener(rng, "ODD", "SASL_PLAINTEXT" if sasl else "SSL", sasl, node)
                listener.keys |= odd[name]
                listener.words.insert(0, name)
                listeners.append(listener)
        rng.shuffle(listeners)
        hosts = rng.choice(("localhost", host())), rng.choice(("localhost", host()))
        return ServerFile(listeners, common, name, *hosts)


@dataclass
class ServerFile:
    """A file for both."""

    listeners: list[Listener]
    common: dict[str, str | None]
    # What may be wrong with it.
    odd: str
    advertised_host: str
    bootstrap_host: str

    def __str__(self) -> str:
        has_authorizer = bool(self.common.get("authorizer.class.name"))
        words = [f"{key}={value}" for key, value in self.common.items() if key != "authorizer.class.name"]
        # YAKt looks at the first more closely.
        words = [f"first {self.listeners[0].protocol}", "authorizer" if has_authorizer else "no authorizer", *words]
        return ", ".join([self.odd, *words] if self.odd else words)

    def write(self, path: str) -> dict[str, int]:
        """Gives back the port of each listener."""
        ports_of = {listener.name: ports.take() for listener in self.listeners}
        first = self.listeners[0]
        at = {
            host: ",".join(f"{name}://{host}:{port}" for name, port in ports_of.items())
            for host in ("127.0.0.1", self.advertised_host)
        }
        common: dict[str, str | None] = {
            "process.roles": "controller",
            "node.id": "3000",
            "controller.quorum.bootstrap.servers": f"{self.bootstrap_host}:{ports_of[first.name]}",
            "controller.listener.names": ",".join(ports_of),
            "listener.security.protocol.map": ",".join(f"{it.name}:{it.protocol}" for it in self.listeners),
            "listeners": at["127.0.0.1"],
            "advertised.listeners": at[self.advertised_host],
            "log.dirs": data_folder(path),
            "connection.failed.authentication.delay.ms": "1",
        }
        if first.mechanisms:
            common["sasl.mechanism.controller.protocol"] = first.mechanisms[0]
        lines = [f"{key}={value}" for key, value in (common | self.common).items() if value is not None]
        with open(path, "w") as file:
            print(*lines, *(line for listener in self.listeners for line in listener.lines()), sep="\n", file=file)
        return ports_of


def quoted(text: str) -> str:
    """As a JAAS entry has it, in a file of properties."""
    entry = text.replace("\\", "\\\\").replace('"', '\\"')
    return '"' + "".join(it if " " <= it <= "~" else f"\\u{ord(it):04x}" for it in entry.replace("\\", "\\\\")) + '"'


def host() -> str:
    """A name of this machine that is not localhost, if it is known here and stays on it."""
    name = socket.gethostname()
    try:
        is_here = socket.gethostbyname(name).startswith("127.")
    except OSError:
        is_here = False
    return name if is_here else "localhost"
