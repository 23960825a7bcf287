"""etcd, kube-apiserver, kube-controller-manager and Strimzi's operator as local processes, and a client of the API."""

import glob
import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request

import yaml
from containers import SPACE, read, write

from harness import network
from harness.certificates import Authority
from harness.progress import until
from harness.stock import RUN

API_PORT = 6443
SERVER = f"https://{network.address(0)}:{API_PORT}"
CONTROLLERS = ("endpoints", "serviceaccount", "root-ca-certificate-publisher", "garbage-collector")
CLUSTER_WIDE = ("Namespace", "CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding")
STRIMZI = f"/apis/kafka.strimzi.io/v1/namespaces/{SPACE}"
CORE = f"/api/v1/namespaces/{SPACE}"


def spawn(name: str, command: list[str], variables: dict[str, str] | None = None) -> None:
    """It ends with the process namespace."""
    with open(os.path.join(RUN, f"{name}.log"), "w") as log:
        environment = {"PATH": os.environ["PATH"], "HOME": RUN, **(variables or {})}
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd=RUN)


def program(name: str) -> str:
    return os.path.join(os.environ["KUBERNETES_BIN"], name)


class ControlPlane:
    def __init__(self) -> None:
        self.authority, self.token = Authority(os.path.join(RUN, "api-ca")), secrets.token_hex()
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.authority.file))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)
        certificate = self.authority.sign("api", "/CN=kubernetes", f"subjectAltName=IP:{network.address(0)}")
        key = certificate.removesuffix("pem") + "key"
        write(os.path.join(RUN, "tokens.csv"), f"{self.token},admin,admin,system:masters\n")
        spawn("etcd", [program("etcd"), "--data-dir=etcd"])
        options = {
            "etcd-servers": "http://127.0.0.1:2379",
            "bind-address": network.address(0),
            "advertise-address": network.address(0),
            "secure-port": API_PORT,
            "tls-cert-file": certificate,
            "tls-private-key-file": key,
            "token-auth-file": "tokens.csv",
            "authorization-mode": "RBAC",
            "service-account-issuer": SERVER,
            "service-account-key-file": key,
            "service-account-signing-key-file": key,
            "service-cluster-ip-range": "10.96.0.0/24",
            # These need an etcd that reports the progress of watches, which is newer than Debian's.
            "watch-cache": "false",
            "feature-gates": "WatchList=false",
        }
        spawn("kube-apiserver", [program("kube-apiserver"), *(f"--{key}={value}" for key, value in options.items())])
        until("the API server answers", lambda: self.find("/api/v1/namespaces/default"))
        manager = [program("kube-controller-manager"), f"--kubeconfig={self.kubeconfig('admin', self.token)}"]
        controllers = ",".join(f"{name}-controller" for name in CONTROLLERS)
        spawn("kube-controller-manager", [*manager, f"--controllers={controllers}", "--leader-elect=false", "--secure-port=0"])

    def kubeconfig(self, name: str, token: str) -> str:
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "local", "cluster": {"server": SERVER, "certificate-authority": self.authority.file}}],
            "users": [{"name": name, "user": {"token": token}}],
            "contexts": [{"name": name, "context": {"cluster": "local", "user": name, "namespace": SPACE}}],
            "current-context": name,
        }
        write(path := os.path.join(RUN, f"{name}.kubeconfig"), yaml.dump(config))
        return path

    def call(self, method: str, path: str, body: dict | None = None) -> dict:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(SERVER + path, body and json.dumps(body).encode(), headers, method=method)
        try:
            with self.opener.open(request, timeout=60) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.read().decode()}") from error

    def find(self, path: str) -> dict | None:
        try:
            return self.call("GET", path)
        except OSError:
            return None

    def create(self, resource: dict) -> None:
        version, kind = resource["apiVersion"], resource["kind"]
        group = "/api/v1" if version == "v1" else f"/apis/{version}"
        scope = "" if kind in CLUSTER_WIDE else f"/namespaces/{SPACE}"
        self.call("POST", f"{group}{scope}/{kind.lower()}s", resource)

    def token_of(self, account: str) -> str:
        request = {"spec": {"expirationSeconds": 36_000}}
        return self.call("POST", f"{CORE}/serviceaccounts/{account}/token", request)["status"]["token"]

    def start_operator(self) -> None:
        """With the resources, the rights and the variables of its installation files."""
        self.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": SPACE}})
        variables = {}
        for path in sorted(glob.glob(os.path.join(os.environ["STRIMZI_INSTALL"], "*.yaml"))):
            resource = yaml.load(read(path), yaml.CSafeLoader)
            if resource["kind"] == "Deployment":
                given = resource["spec"]["template"]["spec"]["containers"][0]["env"]
                variables = {variable["name"]: variable.get("value", SPACE) for variable in given}
            else:
                self.create(resource)
        until("the custom resources are served", lambda: self.find(f"{STRIMZI}/kafkarebalances"))
        variables |= {
            "KUBECONFIG": self.kubeconfig("operator", self.token_of("strimzi-cluster-operator")),
            "STRIMZI_OPERATOR_NAME": "operator",
            "STRIMZI_LEADER_ELECTION_ENABLED": "false",
            "STRIMZI_FULL_RECONCILIATION_INTERVAL_MS": "20000",
        }
        java = [*os.environ["JAVA"].split(), "-Xmx512m", "-cp", os.path.join(os.environ["STRIMZI_OPERATOR"], "lib/*")]
        spawn("operator", [*java, "io.strimzi.operator.cluster.Main"], variables)
