"""Makes Strimzi's images of the folders that scripts/suites/kubernetes --help names, and the image with YAKt."""

import os
import shutil
import subprocess
from pathlib import Path

import cluster
from cluster import REPOSITORY, STATE

OPERATOR = "quay.io/strimzi/operator:1.2.0"
STOCK = "quay.io/strimzi/kafka:1.2.0-kafka-4.3.1"
WITH_YAKT = "example.com/kafka:1.2.0-kafka-4.3.1-yakt"
# What Strimzi's scripts call, and busybox lacks or does differently.
PROGRAMS = ("bash", "curl", "env", "getent", "grep", "openssl", "tini")


def base_options(home: str) -> list[str]:
    """The options of image.py for the part that both of Strimzi's images share."""
    jdk = Path(os.environ["STRIMZI_JAVA"]).resolve()
    options = [*cluster.java_options(jdk), "--user=1001", f"--workdir={home}", "--add=/etc/ssl/openssl.cnf=usr/lib/ssl/openssl.cnf"]
    options += [f"--env=PATH={jdk}/bin:/usr/bin:/bin", "--env=JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1"]
    for name in PROGRAMS:
        program = shutil.which(name, path="/usr/bin:/bin")
        options += [f"--add={program}=usr/bin/{name}", f"--libraries-of={program}"]
    return options


def yakt_options() -> list[str]:
    """The options of image.py for the steps of packaging/strimzi/Dockerfile."""
    scripts = STATE / "strimzi-scripts"
    shutil.copytree(REPOSITORY / "packaging/strimzi", scripts, ignore=shutil.ignore_patterns("Dockerfile"))
    for name in ("kafka_run.sh", "kafka_liveness.sh", "kafka_readiness.sh"):
        shutil.copy(Path(os.environ["STRIMZI_KAFKA"], name), scripts / f"strimzi_{name}")
    subprocess.run(["chmod", "-R", "0755", scripts], check=True)
    (binary,) = cluster.build_packages().glob(f"yakt_*_{cluster.ARCHITECTURE}")
    return [f"--add={scripts}=opt/kafka", f"--add={binary}=opt/yakt/yakt", f"--libraries-of={binary}"]


def load() -> None:
    operator = [f"--add={os.environ['STRIMZI_OPERATOR']}=opt/strimzi", "--env=STRIMZI_HOME=/opt/strimzi"]
    cluster.load_image(OPERATOR, *base_options("/opt/strimzi"), *operator)
    kafka = [f"--add={os.environ['STRIMZI_KAFKA']}=opt/kafka", "--env=KAFKA_HOME=/opt/kafka"]
    stock = cluster.load_image(STOCK, *base_options("/opt/kafka"), *kafka)
    cluster.load_image(WITH_YAKT, f"--base={stock}", *yakt_options())
