"""Certificates that a case makes for itself, with openssl: an authority, and keys with what it signed."""

import os
import subprocess

NAMES = "subjectAltName=DNS:localhost,IP:127.0.0.1"
# Python refuses an authority without it.
KEY_USAGE = "keyUsage=critical,keyCertSign,cRLSign"


class Authority:
    """Signs whatever it is asked to, in a folder of its own. All certificates are valid for `days`."""

    def __init__(self, folder: str, days: int = 2):
        self.folder, self.days = folder, str(days)
        os.makedirs(folder, exist_ok=True)
        self.file = os.path.join(folder, "ca.crt")
        self.run("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", self.days, "-subj", "/CN=compat", "-addext", KEY_USAGE)

    def run(self, *words: str) -> None:
        """One command of openssl's, whose key and certificate are the authority's."""
        key = os.path.join(self.folder, "ca.key")
        subprocess.run(["openssl", *words, "-keyout", key, "-out", self.file], check=True, capture_output=True)

    def sign(self, name: str, subject: str, names: str = NAMES) -> str:
        """A PEM file with a new key, its certificate and the authority's."""
        path = {kind: os.path.join(self.folder, f"{name}.{kind}") for kind in ("key", "csr", "crt", "ext", "pem")}
        with open(path["ext"], "w") as file:
            file.write(f"{names}\n")
        key = ["-newkey", "rsa:2048", "-nodes", "-keyout", path["key"]]
        self.openssl("req", *key, "-subj", subject, "-out", path["csr"])
        signer = ["-CA", self.file, "-CAkey", os.path.join(self.folder, "ca.key"), "-CAcreateserial"]
        self.openssl("x509", "-req", "-in", path["csr"], *signer, "-days", self.days, "-extfile", path["ext"], "-out", path["crt"])
        with open(path["pem"], "w") as file:
            for part in (path["key"], path["crt"], self.file):
                file.write(open(part).read())
        return path["pem"]

    @staticmethod
    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], check=True, capture_output=True)
