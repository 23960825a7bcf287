"""A Strimzi cluster without Kubernetes: stand-ins for the API server, for the pods, and for the operator."""

import base64
import http.server
import json
import os
import shlex
import shutil
import ssl
import subprocess
import threading
from collections.abc import Iterable

from containers import ACCOUNT, CLUSTER, SPACE, Container, Image, address, read, set_names, write
from generated_config import BROKER, CLIENT_PORT, CONTROLLER_PORT, host, pod_name, server_config

from harness import network
from harness.certificates import Authority
from harness.namespaces import Net
from harness.progress import until
from harness.stock import COMPAT, LIBS, RUN

API_PORT, METRICS_PORT = 6443, 9404
TOKEN = "the-token-of-the-pod"
# A broker, and up to five controllers.
IDS = range(6)
TIMEOUT_SECONDS = 120


class Secrets:
    """The API server: one route, for callers with the pod's token."""

    def __init__(self, authority: Authority, address: str):
        self.data: dict[str, dict[str, str]] = {}
        self.asked: list[str] = []
        self.forbidden: set[str] = set()
        secrets = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                secrets.asked.append(self.path)
                name = self.path.removeprefix(f"/api/v1/namespaces/{SPACE}/secrets/")
                data = secrets.data.get(name)
                if self.headers["Authorization"] != f"Bearer {TOKEN}":
                    self.reply(401, {"kind": "Status", "message": "Unauthorized"})
                elif name in secrets.forbidden:
                    self.reply(403, {"kind": "Status", "message": f'secrets "{name}" is forbidden'})
                elif data is None:
                    self.reply(404, {"kind": "Status", "message": f"{self.path} not found"})
                else:
                    encoded = {key: base64.b64encode(value.encode()).decode() for key, value in data.items()}
                    self.reply(200, {"kind": "Secret", "data": encoded})

            def reply(self, status: int, body: dict) -> None:
                text = json.dumps(body).encode()
                self.send_response(status)
                self.send_header("Content-Length", str(len(text)))
                self.end_headers()
                self.wfile.write(text)

            def log_message(self, *_: object) -> None:
                pass

        server = http.server.ThreadingHTTPServer((address, API_PORT), Handler)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(authority.sign("api", "/CN=kubernetes", f"subjectAltName=IP:{address}"))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()


class Pod:
    """Its volumes, and the definition that its next container starts with."""

    def __init__(self, id: int, cluster: PodCluster):
        self.id, self.cluster, self.folder = id, cluster, os.path.join(RUN, pod_name(id))
        self.image = cluster.yakt
        self.variables = {"KAFKA_JMX_EXPORTER_ENABLED": "true"}
        self.changes: dict[str, str | None] = {}
        self.container: Container | None = None
        self.config = self.path("config/server.config")
        self.directory = self.path(f"volumes/data-0/kafka-log{id}")
        write(self.path("account/token"), TOKEN)
        write(self.path("account/namespace"), SPACE)
        write(self.path("account/ca.crt"), read(cluster.api_authority.file))
        write(self.path("config/cluster.id"), "WGcHRGzFTFiCpDtXsRrSkA")
        write(self.path("config/metadata.version"), "4.2-IV1")
        write(self.path("config/log4j2.properties"), read(os.path.join(COMPAT, "log4j2.properties")))

    def path(self, name: str) -> str:
        return os.path.join(self.folder, name)

    def start(self) -> None:
        write(self.config, server_config(self.id, self.cluster.voters, self.changes))
        for name, data in self.cluster.secrets.data.items():
            for key, value in (data | {"all": "".join(data.values())}).items():
                write(self.path(f"secrets/{SPACE}/{name}/{key}"), value)
        folders = {
            "/opt/kafka/custom-config": "config",
            "/var/lib/kafka": "volumes",
            "/run/kafka-secrets": "secrets",
            ACCOUNT: "account",
            "/tmp": "tmp",
        }
        mounts = {path: self.path(name) for path, name in folders.items()}
        for folder in mounts.values():
            os.makedirs(folder, exist_ok=True)
        # Kafka starts twice as fast with the archive of its classes, which needs the jars at their own path.
        mounts |= {"/run/compat": os.path.dirname(LIBS), os.path.dirname(LIBS): "/run/compat"}
        api = {"KUBERNETES_SERVICE_HOST": network.address(0), "KUBERNETES_SERVICE_PORT": str(API_PORT)}
        variables = {"KAFKA_CLUSTER_NAME": CLUSTER, **api, **self.variables}
        self.container = Container(pod_name(self.id), self.image, mounts, variables, f"{self.folder}.log")

    def run(self) -> tuple[int, str]:
        """A start that ends by itself."""
        self.start()
        return self.container.process.wait(TIMEOUT_SECONDS), self.container.output()

    def stop(self) -> None:
        assert self.container.stop(), f"pod {self.id} has not ended within the grace period"

    def is_ready(self) -> bool:
        assert self.container.runs(), f"pod {self.id} has ended:\n{self.container.output()[-3000:]}"
        return self.container.is_ready()

    def wait_for(self, text: str) -> None:
        def has_printed() -> bool:
            runs, output = self.container.runs(), self.container.output()
            assert runs or text in output, f"pod {self.id} has ended:\n{output[-3000:]}"
            return text in output

        until(f"pod {self.id} prints {text!r}", has_printed, TIMEOUT_SECONDS)

    def page(self, path: str) -> tuple[int, str]:
        """What Prometheus gets."""
        url = f"http://{address(self.id)}:{METRICS_PORT}{path}"
        command = ["curl", "-s", "--noproxy", "*", "-w", "\\n%{http_code}", url]
        body, _, status = subprocess.run(command, check=False, capture_output=True, text=True).stdout.rpartition("\n")
        return int(status), body

    def lose_volumes(self) -> None:
        if os.path.exists(self.path("volumes")):
            shutil.rmtree(self.path("volumes"))


def wait_until_ready(pods: Iterable[Pod]) -> None:
    for pod in pods:
        until(f"pod {pod.id} is ready", pod.is_ready, TIMEOUT_SECONDS)


class Operator:
    """compat/java/StrimziOperator.java"""

    def __init__(self) -> None:
        self.properties = os.path.join(RUN, "operator.properties")
        with open(os.path.join(RUN, "operator.log"), "w") as log:
            java = [*shlex.split(os.environ["JAVA"]), "StrimziOperator", self.properties]
            # Its standard output carries the responses.
            quiet = dict(os.environ, COMPAT_LOG_LEVEL="off")
            self.process = subprocess.Popen(java, env=quiet, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True)

    def connect(self, voters: list[int], certificate: str, trusted: str) -> None:
        """The operator makes a new client for each reconciliation."""
        servers = ",".join(f"{host(id)}:{CONTROLLER_PORT}" for id in voters)
        write(
            self.properties,
            f"bootstrap.controllers={servers}\nsecurity.protocol=SSL\nssl.truststore.type=PEM\nssl.keystore.type=PEM\n"
            f"ssl.truststore.location={trusted}\nssl.keystore.location={certificate}\n"
            "request.timeout.ms=10000\ndefault.api.timeout.ms=40000\nretries=3\n",
        )
        self.ask("connect")

    def attempt(self, *words: object) -> str:
        print(*words, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip()
        assert answer, "the operator's client has ended"
        return answer

    def ask(self, *words: object) -> str:
        answer = self.attempt(*words)
        assert not answer.startswith("failed"), f"{words}: {answer}"
        return answer


class PodCluster:
    def __init__(self) -> None:
        self.net = Net(1, len(IDS))
        set_names(RUN, {host(id): address(id) for id in IDS})
        self.operator = Operator()
        self.stock = Image.of(os.path.join(os.path.dirname(__file__), "stock_image"), LIBS, os.path.join(RUN, "stock"))
        self.yakt = self.stock.with_yakt(os.path.join(RUN, "yakt"))
        self.api_authority = Authority(os.path.join(RUN, "api-ca"))
        self.secrets = Secrets(self.api_authority, network.address(0))
        self.voters = [1, 2, 3]
        self.pods = [Pod(id, self) for id in IDS]
        self.broker, self.servers = self.pods[BROKER], f"{host(BROKER)}:{CLIENT_PORT}"
        self.authority = Authority(os.path.join(RUN, "ca"))
        self.trust(self.authority)
        self.issue_certificates(self.authority)

    def controllers(self) -> list[Pod]:
        return [self.pods[id] for id in self.voters]

    def trust(self, *authorities: Authority) -> None:
        bundle = {f"ca-{number}.crt": read(authority.file) for number, authority in enumerate(authorities)}
        self.secrets.data[f"{CLUSTER}-trustbundle"] = bundle
        write(os.path.join(RUN, "trusted.crt"), "".join(bundle.values()))

    def issue_certificates(self, authority: Authority) -> None:
        self.operators_certificate = authority.sign("operator", "/O=io.strimzi/CN=cluster-operator")
        for id in IDS:
            name = pod_name(id)
            pem = authority.sign(name, f"/O=io.strimzi/CN={CLUSTER}-kafka", f"subjectAltName=DNS:{host(id)}")
            self.secrets.data[name] = {f"{name}.key": read(pem.removesuffix("pem") + "key")}
            self.secrets.data[name][f"{name}.crt"] = read(pem.removesuffix("pem") + "crt") + read(authority.file)

    def connect(self) -> Operator:
        self.operator.connect(self.voters, self.operators_certificate, os.path.join(RUN, "trusted.crt"))
        return self.operator

    def wait_until_rollable(self, pod: Pod) -> None:
        allowed = lambda: self.operator.attempt("may-restart", pod.id) == "yes"
        until(f"the quorum check lets {pod.id} restart", allowed, TIMEOUT_SECONDS)

    def roll(self, lose_volumes: bool = False) -> None:
        """KafkaRoller: one controller after the other, the leader last, each when the quorum check allows it."""
        self.connect()
        self.wait_until_rollable(self.controllers()[0])
        leader = int(self.operator.ask("leader"))
        for pod in sorted(self.controllers(), key=lambda pod: pod.id == leader):
            self.wait_until_rollable(pod)
            voters = json.loads(self.operator.ask("voters"))
            assert voters == self.voters, f"before the restart of {pod.id} the voters are {voters}"
            pod.stop()
            if lose_volumes:
                pod.lose_volumes()
            pod.start()
            wait_until_ready([pod])
        for pod in self.controllers():
            self.wait_until_rollable(pod)
