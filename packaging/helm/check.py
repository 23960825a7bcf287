"""Whether Helm and Kubernetes take the chart beside this file.

Helm's own lint and template run as a library, with few values and with many. What comes out
is held against the schemas of Kubernetes. Argument: the library's file.
"""

import sys
from ctypes import CDLL, Structure, byref, c_char_p, c_int
from pathlib import Path
from urllib.parse import urlencode

import yaml
from kubernetes_validate import validate

CHART = Path(__file__).parent / "yakt"
KUBERNETES = "1.31"
CLUSTER = {"clusterId": "4L6g3nShT-eMCtK--X86sw"}
MANY = Path(__file__).parent / "many.yaml"
KINDS = {"ConfigMap", "PodDisruptionBudget", "Service", "StatefulSet"}


class Result(Structure):
    _fields_ = [(name, c_char_p) for name in ("out", "err", "stdout", "stderr")]


class LintOptions(Structure):
    _fields_ = [("path", c_char_p), ("strict", c_int), ("quiet", c_int)]


class TemplateOptions(Structure):
    _fields_ = [
        *((name, c_char_p) for name in ("name", "version", "chart", "namespace", "kube_version")),
        *((name, c_int) for name in ("dependency_update", "skip_crds")),
        *((name, c_char_p) for name in ("values", "set_files", "values_files", "cert_file", "key_file", "ca_file")),
        *((name, c_int) for name in ("insecure_skip_tls_verify", "plain_http")),
        ("keyring", c_char_p),
        ("debug", c_int),
        ("repository_config", c_char_p),
    ]


class Helm:
    def __init__(self, library: str) -> None:
        self.library = CDLL(library)
        self.library.Lint.restype = self.library.Template.restype = Result

    def lint(self) -> str:
        done = self.library.Lint(byref(LintOptions(path=bytes(CHART), strict=1)))
        return (done.out or done.err).decode()

    def render(self, values: dict[str, object], file: Path | None = None) -> tuple[str, str]:
        """The manifests of an installation, or what Helm has against it."""
        options = TemplateOptions(
            name=b"kafka",
            chart=bytes(CHART),
            namespace=b"data",
            kube_version=f"{KUBERNETES}.0".encode(),
            values=urlencode(values).encode(),
            values_files=bytes(file) if file else None,
        )
        done = self.library.Template(byref(options))
        return (done.out or b"").decode(), (done.err or b"").decode()


def manifests(text: str) -> dict[str, dict]:
    """Those of an installation by kind, once Kubernetes takes them as they stand."""
    found = [manifest for manifest in yaml.safe_load_all(text) if manifest]
    for manifest in found:
        validate(manifest, KUBERNETES, strict=True)
    assert {manifest["kind"] for manifest in found} == KINDS, found
    return {manifest["kind"]: manifest for manifest in found}


def check_options(helm: Helm) -> None:
    """The objects that values turn on. Kubernetes has no schemas for those of the Prometheus operator."""
    text, error = helm.render({}, CHART.parent / "options.yaml")
    assert not error, error
    found = {(it["kind"], it["metadata"]["name"]): it for it in yaml.safe_load_all(text) if it}
    for manifest in found.values():
        assert manifest["metadata"]["labels"]["team"] == "data", manifest
        if not manifest["apiVersion"].startswith("monitoring."):
            validate(manifest, KUBERNETES, strict=True)
    assert found["PrometheusRule", "quorum"]["spec"] == yaml.safe_load((CHART / "alerts.yml").read_text())
    monitor = found["PodMonitor", "quorum"]
    (endpoint,) = monitor["spec"]["podMetricsEndpoints"]
    assert (endpoint["scheme"], endpoint["tlsConfig"]["ca"]["secret"]["name"]) == ("https", "yakt-tls"), endpoint
    assert monitor["metadata"]["labels"]["release"] == "prometheus", monitor

    controller = found["StatefulSet", "quorum"]["spec"]["template"]
    backup = found["CronJob", "quorum-backup"]["spec"]["jobTemplate"]["spec"]["template"]
    selector = found["Service", "quorum"]["spec"]["selector"].items()
    assert selector <= controller["metadata"]["labels"].items()
    # A rule without `from` would admit everybody.
    own, brokers = found["NetworkPolicy", "quorum"]["spec"]["ingress"]
    assert brokers == {"ports": [{"port": "controller"}], "from": [{"podSelector": {"matchLabels": {"app": "kafka"}}}]}
    for pod in (controller, backup, found["Pod", "quorum-plan"]):
        labels = pod["metadata"]["labels"].items()
        assert own["from"][0]["podSelector"]["matchLabels"].items() <= labels, pod
        assert (selector <= labels) == (pod is controller), pod
        assert not {"runAsUser", "runAsGroup", "fsGroup"} & set(pod["spec"]["securityContext"]), pod
        assert pod["spec"]["containers"][0]["image"] == "yakt@sha256:0123", pod


def main() -> None:
    helm = Helm(sys.argv[1])
    said = helm.lint()
    assert "Failed: false" in said, said

    text, error = helm.render(CLUSTER)
    assert not error, error
    few = manifests(text)
    place = "kafka-yakt.data.svc.cluster.local:9093"
    voters = ",".join(f"{3000 + pod}@kafka-yakt-{pod}.{place}" for pod in range(3))
    assert f"controller.quorum.voters={voters}\n" in text, text
    # Names of pods that are not ready yet: the quorum forms by them.
    assert few["Service"]["spec"]["publishNotReadyAddresses"]
    container = few["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]
    assert "300$(NUMBER)" in [variable.get("value") for variable in container["env"]]

    text, error = helm.render({}, MANY)
    assert not error, error
    properties = manifests(text)["ConfigMap"]["data"]
    assert "yakt.history.retention.bytes=1073741824\n" in "".join(properties.values()), properties

    # The probes ask where HTTP listens, or whether the controller does where no other pod reaches HTTP.
    for listeners, scheme, port in [
        ("", None, None),
        ("http://127.0.0.1:5012", None, None),
        ("https://:8443", "HTTPS", 8443),
        ("http://localhost:1\\,http://[::]:2/", "HTTP", 2),
    ]:
        text, error = helm.render(CLUSTER | {r"config.yakt\.http\.listeners": listeners})
        assert not error, error
        few = manifests(text)
        container = few["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]
        probe = container["livenessProbe"]
        assert probe.get("httpGet", {}).get("scheme") == scheme, (listeners, probe)
        assert ("tcpSocket" in probe) == (scheme is None), (listeners, probe)
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        assert ports.get("http") == port, (listeners, ports)
        assert {port["name"] for port in few["Service"]["spec"]["ports"]} == set(ports), few["Service"]

    # With HTTP for the pod alone, the listener for health checks serves the probes and Prometheus.
    text, error = helm.render(
        CLUSTER | {r"config.yakt\.http\.listeners": "http://127.0.0.1:5012", r"config.yakt\.http\.metrics\.listeners": "http://:5013"}
    )
    assert not error, error
    pod = manifests(text)["StatefulSet"]["spec"]["template"]
    container = pod["spec"]["containers"][0]
    assert container["readinessProbe"]["httpGet"]["port"] == "http", container
    assert {"name": "http", "containerPort": 5013}.items() <= container["ports"][-1].items(), container
    assert pod["metadata"]["annotations"]["prometheus.io/port"] == "5013", pod

    # A value of several lines becomes one line of the properties file; a backslash at its end continues a line.
    text, error = helm.render(CLUSTER | {r"config.ssl\.truststore\.certificates": "BEGIN\nabc\nEND\n", r"config.a\.b": "x \\\ny"})
    assert not error, error
    properties = "".join(manifests(text)["ConfigMap"]["data"].values())
    assert "ssl.truststore.certificates=BEGIN\\nabc\\nEND\n" in properties and "a.b=x y\n" in properties, properties

    check_options(helm)

    refused = {
        "clusterId must be set": {},
        "replicas": CLUSTER | {"replicas": 2},
        "recovery needs stopped": CLUSTER | {"recovery.pod": 0},
        "storige": CLUSTER | {"storige.size": "1Gi"},
    }
    for sentence, values in refused.items():
        text, error = helm.render(values)
        assert not text and sentence in error, (values, error)
    print("chart: well")


main()
