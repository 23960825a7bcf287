"""The certificates of a run, made with openssl: good ones, and those that one side might take and the other refuse."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

LEAF = "basicConstraints=CA:FALSE\nsubjectAltName=DNS:client.example.org"
AUTHORITY = "basicConstraints=critical,CA:TRUE\nkeyUsage=critical,keyCertSign,cRLSign"
EC = "ec -pkeyopt ec_paramgen_curve:P-256"
# What keeps a folder of openssl's: subjects stay as they are asked for.
CONFIGURATION = """
[ca]
default_ca=it
[it]
database={0}.index
new_certs_dir={1}
rand_serial=yes
default_md=sha256
policy=any
[any]
commonName=optional
"""


@dataclass(frozen=True)
class Certificate:
    """How one is made. Without `signer` it signs itself; `days` are those in which it is valid, from today on."""

    subject: str
    signer: str | None = "authority"
    extensions: str = LEAF
    days: tuple[int, int] = (-2, 30)
    key: str = EC
    options: str = ""
    # Shown behind it.
    chain: tuple[str, ...] = ()


def with_usage(usage: str) -> str:
    return f"{LEAF}\n{usage}"


def kinds(host: str) -> dict[str, Certificate]:
    """All by name. A signer stands before what it has signed; `host` is the name of a controller's host."""
    node = f"basicConstraints=CA:FALSE\nsubjectAltName=DNS:localhost,IP:127.0.0.1,DNS:{host}"
    return {
        "authority": Certificate("/O=acme/CN=authority", None, AUTHORITY, key="rsa:2048"),
        "intermediate": Certificate("/O=acme/CN=intermediate", extensions=AUTHORITY),
        "authority that may not sign": Certificate(
            "/O=acme/CN=mute", None, "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature"
        ),
        "authority that is over": Certificate("/O=acme/CN=old", None, AUTHORITY, (-20, -10)),
        "authority nobody trusts": Certificate("/O=acme/CN=authority", None, AUTHORITY),
        "short authority": Certificate("/O=acme/CN=short", extensions=AUTHORITY.replace("TRUE", "TRUE,pathlen:0")),
        "authority below a short one": Certificate("/O=acme/CN=below", "short authority", AUTHORITY),
        "narrow authority": Certificate(
            "/O=acme/CN=narrow", extensions=f"{AUTHORITY}\nnameConstraints=critical,permitted;DNS:other.example.org"
        ),
        "node": Certificate("/O=acme/CN=controller", extensions=node),
        "node without a name": Certificate("/O=acme", extensions=node),
        # Members of trust stores.
        "trusted, its own signer": Certificate("/O=acme/CN=member", None),
        "trusted, its own signer, without extensions": Certificate("/O=acme/CN=plain", None, ""),
        "trusted and over": Certificate("/O=acme/CN=late", None, days=(-20, -10)),
        "trusted, signed": Certificate("/O=acme/CN=app"),
        "trusted, for servers only": Certificate("/O=acme/CN=web", None, with_usage("extendedKeyUsage=serverAuth")),
        # Clients alone.
        "signed": Certificate("/O=acme/CN=client"),
        "signed, a super user's": Certificate("/O=acme/CN=admin"),
        "signed, without a name": Certificate("/O=acme", extensions=LEAF),
        "signed, without a subject": Certificate(
            "/", extensions="basicConstraints=CA:FALSE\nsubjectAltName=critical,DNS:client.example.org"
        ),
        "signed, of another organisation": Certificate("/O=other/CN=client"),
        "signed, a name with blanks": Certificate("/O=acme/CN= admin "),
        "signed, names in other letters": Certificate("/O=ACME/CN=ADMIN"),
        "signed, with a unit": Certificate("/O=acme/OU=ops/CN=admin"),
        "signed, two names": Certificate("/O=acme/CN=admin/CN=client"),
        "signed, a comma in its name": Certificate("/O=acme/CN=admin,O=acme"),
        "by the intermediate, which it shows": Certificate(
            "/O=acme/CN=client", "intermediate", chain=("intermediate",)
        ),
        "by the intermediate, alone": Certificate("/O=acme/CN=client", "intermediate"),
        "by a trusted client": Certificate("/O=acme/CN=admin", "trusted, signed", chain=("trusted, signed",)),
        "by a trusted client, alone": Certificate("/O=acme/CN=admin", "trusted, signed"),
        "by a trusted client that signed itself": Certificate("/O=acme/CN=admin", "trusted, its own signer"),
        "by a trusted client without extensions": Certificate(
            "/O=acme/CN=admin", "trusted, its own signer, without extensions"
        ),
        "by a client": Certificate("/O=acme/CN=admin", "signed", chain=("signed",)),
        "by an authority that may not sign": Certificate("/O=acme/CN=client", "authority that may not sign"),
        "by an authority that is over": Certificate("/O=acme/CN=client", "authority that is over"),
        "by an authority of the same name": Certificate("/O=acme/CN=client", "authority nobody trusts"),
        "below a short authority": Certificate(
            "/O=acme/CN=client",
            "authority below a short one",
            chain=("authority below a short one", "short authority"),
        ),
        "by a narrow authority": Certificate("/O=acme/CN=client", "narrow authority", chain=("narrow authority",)),
        "its own signer, unknown": Certificate("/O=acme/CN=admin", None),
        "over": Certificate("/O=acme/CN=client", days=(-20, -10)),
        "not valid yet": Certificate("/O=acme/CN=client", days=(10, 20)),
        "for servers only": Certificate("/O=acme/CN=client", extensions=with_usage("extendedKeyUsage=serverAuth")),
        "for clients only": Certificate("/O=acme/CN=client", extensions=with_usage("extendedKeyUsage=clientAuth")),
        "for any purpose": Certificate(
            "/O=acme/CN=client", extensions=with_usage("extendedKeyUsage=anyExtendedKeyUsage")
        ),
        "for code": Certificate("/O=acme/CN=client", extensions=with_usage("extendedKeyUsage=codeSigning")),
        "may sign": Certificate("/O=acme/CN=client", extensions=with_usage("keyUsage=critical,digitalSignature")),
        "may encipher only": Certificate(
            "/O=acme/CN=client", extensions=with_usage("keyUsage=critical,keyEncipherment")
        ),
        "an authority's": Certificate("/O=acme/CN=client", extensions=AUTHORITY),
        "an authority's, may sign": Certificate("/O=acme/CN=client", extensions="basicConstraints=CA:TRUE"),
        "an unknown critical extension": Certificate(
            "/O=acme/CN=client", extensions=with_usage("1.2.3.4.5=critical,ASN1:NULL")
        ),
        "version 1": Certificate("/O=acme/CN=client", extensions=""),
        "SHA-1": Certificate("/O=acme/CN=client", options="-md sha1"),
        "RSA 1024": Certificate("/O=acme/CN=client", key="rsa:1024"),
        "RSA 2048": Certificate("/O=acme/CN=client", key="rsa:2048"),
        "P-521": Certificate("/O=acme/CN=client", key=EC.replace("256", "521")),
        "Ed25519": Certificate("/O=acme/CN=client", key="ed25519"),
        "the node's subject": Certificate("/O=acme/CN=controller"),
        "the node's host": Certificate("/O=acme/CN=wiki", extensions=node),
        "the node's host, among stars": Certificate(
            "/O=acme/CN=wiki", extensions=f"basicConstraints=CA:FALSE\nsubjectAltName=DNS:*.{host},DNS:{host}."
        ),
    }


class Certificates:
    """All of them, in files of a folder."""

    def __init__(self, folder: str, host: str) -> None:
        self.folder = folder
        os.makedirs(folder)
        self.kinds = kinds(host)
        self.numbers = {name: number for number, name in enumerate(self.kinds)}
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.make_key, self.kinds))
        for name in self.kinds:
            self.sign(name)

    def path(self, name: str, ending: str) -> str:
        return os.path.join(self.folder, f"{self.numbers[name]}.{ending}")

    def make_key(self, name: str) -> None:
        it = self.kinds[name]
        key = ["-newkey", *it.key.split(), "-nodes", "-keyout", self.path(name, "key")]
        openssl("req", "-new", "-utf8", *key, "-subj", it.subject, "-out", self.path(name, "csr"))

    def sign(self, name: str) -> None:
        it = self.kinds[name]
        base = self.path(name, "ca")
        write(base, CONFIGURATION.format(base, self.folder))
        write(f"{base}.index", "")
        write(self.path(name, "ext"), it.extensions)
        signer = it.signer or name
        by = ["-cert", self.path(signer, "crt")] if it.signer else ["-selfsign"]
        begin, end = (moment(days) for days in it.days)
        openssl(
            *["ca", "-batch", "-notext", "-preserveDN", "-config", base, *by, "-keyfile", self.path(signer, "key")],
            *["-startdate", begin, "-enddate", end, *it.options.split()],
            *(["-extfile", self.path(name, "ext")] if it.extensions else []),
            *["-in", self.path(name, "csr"), "-out", self.path(name, "crt")],
        )
        parts = [read(self.path(name, "key")), *(read(self.path(part, "crt")) for part in (name, *it.chain))]
        write(self.path(name, "pem"), "".join(parts))

    def pem(self, name: str) -> str:
        """A file with its key, itself, and what is shown with it."""
        return self.path(name, "pem")

    def bundle(self, names: tuple[str, ...]) -> str:
        """A file with these certificates alone."""
        path = os.path.join(self.folder, "-".join(str(self.numbers[name]) for name in names) + ".trusted")
        if not os.path.exists(path):
            write(path, "".join(read(self.path(name, "crt")) for name in names))
        return path

    def key_store(self, name: str, password: str) -> str:
        """As PKCS12."""
        path = self.path(name, "p12")
        if not os.path.exists(path):
            openssl("pkcs12", "-export", "-in", self.pem(name), "-out", path, "-passout", f"pass:{password}")
        return path


def moment(days: int) -> str:
    return (datetime.now(UTC) + timedelta(days=days)).strftime("%Y%m%d%H%M%SZ")


def read(path: str) -> str:
    with open(path) as file:
        return file.read()


def write(path: str, text: str) -> None:
    with open(path, "w") as file:
        file.write(text)


def openssl(*words: str) -> None:
    done = subprocess.run(["openssl", *words], capture_output=True, check=False, text=True)
    if done.returncode:
        raise RuntimeError(f"openssl {' '.join(words)}: {done.stderr}")
