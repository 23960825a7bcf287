"""An identity provider for a case: it publishes its keys, and issues a signed token for every request."""

import base64
import json
import os
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

AUDIENCE = "controllers"
ISSUER = "https://issuer.example"


class Issuer:
    """At /keys and /token of a port of its own, with keys in this folder."""

    def __init__(self, folder: str, lifetime_seconds: int) -> None:
        os.makedirs(folder)
        self.folder, self.lifetime_seconds = folder, lifetime_seconds
        self.published: dict[str, dict[str, str]] = {}
        self.signs_with = ""
        self.take_new_key()
        issuer = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.answer({"keys": list(issuer.published.values())})

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["Content-Length"]))
                who = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
                token = issuer.sign(who.split(":")[0])
                self.answer({"access_token": token, "token_type": "Bearer", "expires_in": issuer.lifetime_seconds})

            def answer(self, value: dict[str, object]) -> None:
                body = json.dumps(value).encode()
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                """Nobody asks."""

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.address = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def take_new_key(self) -> None:
        """Signs with another key from now on; those before stay published."""
        id = f"key-{len(self.published)}"
        path = os.path.join(self.folder, id)
        subprocess.run(["openssl", "genrsa", "-out", path, "2048"], check=True, capture_output=True)
        shown = self.openssl("rsa", "-in", path, "-noout", "-modulus").decode().strip()
        modulus = encoded(bytes.fromhex(shown.removeprefix("Modulus=")))
        self.published[id] = {"kty": "RSA", "use": "sig", "alg": "RS256", "kid": id, "n": modulus, "e": "AQAB"}
        self.signs_with = id

    def sign(self, user: str) -> str:
        """A token for this user."""
        now = int(time.time())
        claims = {"iss": ISSUER, "sub": user, "aud": AUDIENCE, "iat": now, "exp": now + self.lifetime_seconds}
        parts = [{"alg": "RS256", "kid": self.signs_with}, claims]
        text = ".".join(encoded(json.dumps(part).encode()) for part in parts)
        key = os.path.join(self.folder, self.signs_with)
        return f"{text}.{encoded(self.openssl('dgst', '-sha256', '-sign', key, given=text.encode()))}"

    @staticmethod
    def openssl(*words: str, given: bytes = b"") -> bytes:
        return subprocess.run(["openssl", *words], check=True, input=given, capture_output=True).stdout


def encoded(data: bytes) -> str:
    """Base64 as tokens have it."""
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()
