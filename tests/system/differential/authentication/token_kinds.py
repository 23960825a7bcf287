"""Tokens of an identity provider that runs here: good ones, and those that one side might take and the other refuse."""

import hashlib
import hmac
import json
import os
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from harness.identity_provider import AUDIENCE, Issuer, encoded

ISSUER = "https://id.example.org"
LIFETIME_SECONDS = 3600


@dataclass(frozen=True)
class Token:
    """What is different from a good one for alice. A claim that is None is left out; times count from now on."""

    claims: dict[str, object] = field(default_factory=dict)
    head: dict[str, object] = field(default_factory=dict)
    times: dict[str, int] = field(default_factory=dict)
    # From the signed text to the signature, by name.
    signed_by: str = "the provider"


def claim(**claims: object) -> Token:
    return Token(claims=claims)


KINDS = {
    "good": Token(),
    "a super user's": claim(sub="admin"),
    "the controller's": claim(sub="controller"),
    "another issuer": claim(iss="https://another-tenant.example.org", sub="admin"),
    "another issuer's path": claim(iss=f"{ISSUER}/", sub="admin"),
    "no issuer": claim(iss=None, sub="admin"),
    "a list of issuers": claim(iss=[ISSUER]),
    "another audience": claim(aud="others", sub="admin"),
    "no audience": claim(aud=None, sub="admin"),
    "several audiences": claim(aud=["others", AUDIENCE]),
    "several other audiences": claim(aud=["others", "more"]),
    "an audience in other letters": claim(aud=AUDIENCE.upper()),
    "no list of audiences": claim(aud=[]),
    "a number among audiences": claim(aud=[1, AUDIENCE]),
    "a blank behind the user": claim(sub="admin "),
    "a line break behind the user": claim(sub="admin\n"),
    "a control character before the user": claim(sub="\x01admin"),
    "U+00A0 behind the user": claim(sub="admin\u00a0"),
    "U+0085 behind the user": claim(sub="admin\u0085"),
    "U+3000 before the user": claim(sub="\u3000admin"),
    "U+2003 behind the user": claim(sub="admin\u2003"),
    "U+200B before the user": claim(sub="\u200badmin"),
    "a user in other letters": claim(sub="Admin"),
    "a user with a type": claim(sub="User:admin"),
    "no user": claim(sub=None),
    "an empty user": claim(sub=""),
    "a blank user": claim(sub=" "),
    "a number as user": claim(sub=7),
    "a user elsewhere": claim(sub="alice", name="admin"),
    "over": Token(times={"iat": -7200, "exp": -3600}),
    "just over": Token(times={"iat": -3600, "exp": -10}),
    "over for a minute": Token(times={"iat": -3600, "exp": -60}),
    "not valid yet": Token(times={"nbf": 600}),
    "valid in a moment": Token(times={"nbf": 10}),
    "issued in an hour": Token(times={"iat": 3600, "exp": 7200}),
    "over before it was issued": Token(times={"iat": 1200, "exp": 600}),
    "no end": claim(exp=None),
    "no beginning": claim(iat=None),
    "an end in words": claim(exp="tomorrow"),
    "an end in 1e300 seconds": claim(exp=1e300),
    "a scope": claim(scope="read write"),
    "an empty scope": claim(scope=""),
    "a number as scope": claim(scope=7),
    "a number as id": claim(jti=7),
    "no signature": Token({"sub": "admin"}, {"alg": "none", "kid": None}, signed_by="nobody"),
    "no signature, small letters": Token({"sub": "admin"}, {"alg": "NONE"}, signed_by="nobody"),
    "an empty signature": Token({"sub": "admin"}, signed_by="nobody"),
    "signed with the public key": Token({"sub": "admin"}, {"alg": "HS256"}, signed_by="the public key"),
    "signed with RS512": Token(head={"alg": "RS512"}, signed_by="the provider, RS512"),
    "signed with PS256": Token(head={"alg": "PS256"}, signed_by="the provider, PS256"),
    "signed by a stranger": Token({"sub": "admin"}, signed_by="a stranger"),
    "changed": Token({"sub": "admin"}, signed_by="the provider, for alice"),
    "an unknown key": Token(head={"kid": "unknown"}),
    "no key named": Token(head={"kid": None}),
    "an unknown critical header": Token(head={"crit": ["x"], "x": 1}),
    "another type": Token(head={"typ": "at+jwt"}),
    "a key of its own": Token({"sub": "admin"}, {"jwk": "its own", "kid": None}, signed_by="a stranger"),
}


class Provider(Issuer):
    """Publishes its keys at an address of its own, and has signed all of these."""

    def __init__(self, folder: str) -> None:
        super().__init__(folder, LIFETIME_SECONDS)
        stranger = os.path.join(folder, "stranger")
        self.openssl("genrsa", "-out", stranger, "2048")
        own = os.path.join(folder, self.signs_with)
        public = self.openssl("rsa", "-in", own, "-pubout")

        def rsa(key: str, *how: str) -> Callable[[str], bytes]:
            return lambda text: self.openssl("dgst", *(how or ["-sha256"]), "-sign", key, given=text.encode())

        pss = ("-sha256", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:32")

        self.signers: dict[str, Callable[[str], bytes]] = {
            "the provider": rsa(own),
            "the provider, for alice": lambda _text: rsa(own)(self.text(Token())),
            "the provider, RS512": rsa(own, "-sha512"),
            "the provider, PS256": rsa(own, *pss),
            "a stranger": rsa(stranger),
            "the public key": lambda text: hmac.digest(public, text.encode(), hashlib.sha256),
            "nobody": lambda _text: b"",
        }
        shown = self.openssl("rsa", "-in", stranger, "-noout", "-modulus").decode().strip()
        modulus = encoded(bytes.fromhex(shown.removeprefix("Modulus=")))
        self.jwk_of_stranger = {"kty": "RSA", "n": modulus, "e": "AQAB"}
        self.now = int(time.time())
        self.tokens = {name: self.make(kind) for name, kind in KINDS.items()}

    def sign(self, user: str) -> str:
        """Publishes the keys, for the controllers, too, which check their own tokens like others."""
        return self.make(claim(sub=user, name=user))

    def text(self, kind: Token) -> str:
        """What is signed."""
        times = {"iat": -5, "exp": LIFETIME_SECONDS} | kind.times
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": "alice"}
        claims |= {name: self.now + seconds for name, seconds in times.items()} | kind.claims
        head = {"alg": "RS256", "kid": self.signs_with} | kind.head
        if "jwk" in head:
            head["jwk"] = self.jwk_of_stranger
        parts = ({name: value for name, value in part.items() if value is not None} for part in (head, claims))
        return ".".join(encoded(json.dumps(part, ensure_ascii=False).encode()) for part in parts)

    def make(self, kind: Token) -> str:
        text = self.text(kind)
        return f"{text}.{encoded(self.signers[kind.signed_by](text))}"
