"""Stands in for the scheduler and the kubelet: runs the Kafka pods of the API server as local containers.

It mounts their volumes, runs their probes, restarts them, and reports their status. A pod that does not run is cut off from the
network, as in Kubernetes, where its address is gone.
"""

import os
import threading
import time

from containers import SPACE, Container, Image, address, read, write
from control_plane import API_PORT, CORE, ControlPlane

from harness import network
from harness.namespaces import Net
from harness.progress import note
from harness.stock import RUN

LOOK_EVERY_SECONDS = 1
BACK_OFF_SECONDS = 10
FAILURE_THRESHOLD = 3


class Kubelet:
    def __init__(self, api: ControlPlane, net: Net, images: dict[str, Image]):
        self.api, self.net, self.images = api, net, images
        self.pods: dict[str, RunningPod] = {}
        self.starts: list[str] = []
        self.absent: set[int] = set()
        self.lock = threading.Lock()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self) -> None:
        while True:
            for pod in (self.api.find(f"{CORE}/pods") or {"items": []})["items"]:
                name, known = pod["metadata"]["name"], self.pods.get(pod["metadata"]["name"])
                if known and known.uid == pod["metadata"]["uid"]:
                    known.is_deleted = "deletionTimestamp" in pod["metadata"]
                elif not known or not known.is_alive():
                    self.pods[name] = RunningPod(self, pod)
                    self.starts.append(name)
                    self.pods[name].start()
            time.sleep(LOOK_EVERY_SECONDS / 2)

    def set_reachable(self, id: int, is_reachable: bool) -> None:
        with self.lock:
            self.absent = self.absent - {id} if is_reachable else self.absent | {id}
            self.net.set([{"from": None, "to": id + 1, "cut": True} for id in self.absent])


class RunningPod(threading.Thread):
    def __init__(self, kubelet: Kubelet, pod: dict):
        super().__init__(daemon=True)
        self.kubelet, self.api, self.spec = kubelet, kubelet.api, pod["spec"]
        self.name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self.id, self.path = int(self.name.rpartition("-")[2]), f"{CORE}/pods/{self.name}"
        self.definition = self.spec["containers"][0]
        self.is_deleted, self.is_ready, self.restarts = False, False, 0
        self.container: Container | None = None
        self.reported: dict = {}

    def run(self) -> None:
        self.api.call("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": {"name": "local"}})
        self.kubelet.set_reachable(self.id, True)
        while not self.is_deleted:
            self.run_container()
            self.is_ready = False
            if not self.is_deleted:
                note(f"{self.name} has ended with status {self.container.process.returncode}")
                self.restarts += 1
                self.report({"waiting": {"reason": "CrashLoopBackOff"}})
                until = time.monotonic() + BACK_OFF_SECONDS
                while not self.is_deleted and time.monotonic() < until:
                    time.sleep(LOOK_EVERY_SECONDS)
        self.kubelet.set_reachable(self.id, False)
        self.api.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def run_container(self) -> None:
        assert self.definition["args"] == ["/opt/kafka/kafka_run.sh"], self.definition
        variables = {"KUBERNETES_SERVICE_HOST": network.address(0), "KUBERNETES_SERVICE_PORT": str(API_PORT)}
        variables |= {variable["name"]: variable.get("value", "") for variable in self.definition["env"]}
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        mounts = {mount["mountPath"]: self.folder(volumes[mount["name"]]) for mount in self.definition["volumeMounts"]}
        image = self.kubelet.images[self.definition["image"]]
        note(f"{self.name} starts from {self.definition['image']}")
        self.container = Container(self.name, image, mounts, variables, os.path.join(RUN, f"{self.name}.log"))
        liveness, failures = self.definition["livenessProbe"], 0
        next_probe = time.monotonic() + liveness["initialDelaySeconds"]
        while self.container.runs() and not self.is_deleted and failures < FAILURE_THRESHOLD:
            if not self.is_ready or time.monotonic() >= next_probe:
                self.is_ready = self.passes(self.definition["readinessProbe"])
            if time.monotonic() >= next_probe:
                failures = 0 if self.passes(liveness) else failures + 1
                next_probe = time.monotonic() + liveness["periodSeconds"]
            self.report({"running": {}})
            time.sleep(LOOK_EVERY_SECONDS)
        self.container.stop()

    def passes(self, probe: dict) -> bool:
        return self.container.run(*probe["exec"]["command"]).returncode == 0

    def folder(self, volume: dict) -> str:
        if "persistentVolumeClaim" in volume:
            folder = os.path.join(RUN, "claims", volume["persistentVolumeClaim"]["claimName"])
        else:
            folder = os.path.join(RUN, "pods", self.uid, volume["name"])
        os.makedirs(folder, exist_ok=True)
        files = {}
        if "configMap" in volume:
            files = self.api.call("GET", f"{CORE}/configmaps/{volume['configMap']['name']}")["data"]
        elif "projected" in volume:
            token = self.api.token_of(self.spec["serviceAccountName"])
            files = {"token": token, "ca.crt": read(self.api.authority.file), "namespace": SPACE}
        else:
            assert "emptyDir" in volume or "persistentVolumeClaim" in volume, volume
        for name, text in files.items():
            write(os.path.join(folder, name), text)
        return folder

    def report(self, state: dict) -> None:
        container = {key: self.definition[key] for key in ("name", "image")}
        container |= {"imageID": "", "ready": self.is_ready, "restartCount": self.restarts, "state": state}
        status = {
            "phase": "Running",
            "podIP": address(self.id),
            "podIPs": [{"ip": address(self.id)}],
            "conditions": [{"type": "Ready", "status": str(self.is_ready)}],
            "containerStatuses": [container],
        }
        if status != self.reported:
            self.api.call("PATCH", f"{self.path}/status", {"status": status})
            self.reported = status
