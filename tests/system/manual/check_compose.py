"""Validates packaging/compose.yaml with docker-compose, and runs its services and the manual's commands without containers.

Each service is a host of the examples, and gets the variables that `docker-compose config` prints. A controller runs the
command of YAKt's image. The broker is configured and formatted by KafkaDockerWrapper, as in Apache's image.
Not covered: the images themselves, Docker's network and volumes, and the published ports.
"""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import blocks
from hosts import Host, Network, repeat_until_success
from pages import REPOSITORY
from programs import RECORDS, install_programs

sys.path.append(str(REPOSITORY / "packaging"))
import image

FILE = "packaging/compose.yaml"
COMPOSE = f"docker compose -f {FILE} "
# The wrapper needs these files of Apache's image. The tests log by compat/log4j2.properties.
LOG_CONFIGURATION = "Configuration: {Loggers: {Root: {level: INFO}, Logger: []}}"

Service = dict[str, Any]


def read_services(program: str) -> dict[str, Service]:
    done = subprocess.run(
        [program, "-f", REPOSITORY / FILE, "config", "--format", "json"], capture_output=True, text=True, check=False
    )
    if done.returncode or done.stderr:
        raise SystemExit(f"docker-compose config: {done.stderr}")
    return json.loads(done.stdout)["services"]


def check_images_and_volumes(services: dict[str, Service], version: str) -> None:
    jar = next((REPOSITORY / "target/compat/libs").glob("kafka-clients-*.jar"))
    images = {f"yakt:{version}", f"apache/kafka:{jar.stem.removeprefix('kafka-clients-')}"}
    for name, service in services.items():
        assert service["image"] in images, f"the image of {name} is none of {images}"
        assert service["hostname"] == name, f"{name} has another host name"
        assert service["environment"]["KAFKA_LOG_DIRS"] in [it["target"] for it in service["volumes"]]


def with_variables(service: Service, command: str) -> str:
    return f"env {shlex.join(f'{key}={value}' for key, value in service['environment'].items())} {command}"


def start(host: Host, service: Service) -> None:
    host.plain(f"mkdir -p /{image.DATA}")
    if service["image"].startswith("yakt:"):
        host.plain(f"install -D {REPOSITORY}/packaging/image/server.properties /{image.OWN}")
        host.start(with_variables(service, f"yakt {shlex.join(image.COMMAND)}"))
        return
    host.plain("cd /root && mkdir -p default mounted final && touch default/server.properties")
    folders = " ".join(f"--{it}-configs-dir {it}" for it in ("default", "mounted", "final"))
    host.plain(f"cd /root/default && echo '{LOG_CONFIGURATION}' | tee log4j2.yaml >tools-log4j2.yaml")
    expect_success(host, with_variables(service, f"kafka-docker-wrapper.sh setup {folders}"))
    host.start("kafka-server-start.sh final/server.properties")


def expect_success(host: Host, command: str) -> str:
    done = host.shell(command)
    if done.returncode:
        raise SystemExit(f"{host.name}: {command} ended with status {done.returncode}:\n{done.stdout}")
    return done.stdout


def follow_manual(hosts: dict[str, Host], services: dict[str, Service], version: str) -> None:
    block = next(it for it in blocks.read(REPOSITORY / "docs/install.md") if it.argument.endswith(Path(__file__).name))
    for command in block.commands():
        if command.text == f"{COMPOSE}up -d":
            for name, service in services.items():
                start(hosts[name], service)
        elif command.text.startswith(f"{COMPOSE}exec "):
            name, rest = command.text.removeprefix(f"{COMPOSE}exec ").split(" ", 1)
            printed = expect_success(hosts[name], with_variables(services[name], rest))
            assert all(it in printed for it in command.output if it != "…"), printed
        else:
            assert command.text in ("scripts/package", f"docker load -i target/package/yakt_{version}_amd64.oci.tar")


def check_records_and_console(hosts: dict[str, Host], services: dict[str, Service]) -> None:
    """Writes at the published listener, also while a controller is down, and counts from another service after a restart."""
    expect_success(hosts["b1"], f"{RECORDS} write orders 0 300 localhost:9092")
    repeat_until_success(hosts["b1"], "curl -fs -H 'Host: 127.0.0.1:5012' http://c1:5012/v1/topics/orders")
    hosts["c1"].stop()
    expect_success(hosts["b1"], f"{RECORDS} write payments 0 300 localhost:9092")
    for name in ("b1", "c2", "c3"):
        hosts[name].stop()
    for name in ("c1", "c2", "c3"):
        start(hosts[name], services[name])
    hosts["b1"].start("kafka-server-start.sh final/server.properties")
    for topic in ("orders", "payments"):
        expect_success(hosts["c1"], f"{RECORDS} count {topic} 0 300 b1:19092")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    arguments = parser.parse_args()
    program = shutil.which(REPOSITORY / "target/compat/compose/bin/docker-compose") or shutil.which("docker-compose")
    if not program:
        print("skipped: the Compose file, because it needs docker-compose (scripts/setup --all, with micromamba)")
        return
    version = tomllib.loads((REPOSITORY / "Cargo.toml").read_text())["package"]["version"]
    services = read_services(program)
    check_images_and_volumes(services, version)
    folder = arguments.folder.resolve()
    network = Network(folder, list(services), install_programs(folder, arguments.yakt))
    try:
        follow_manual(network.hosts, services, version)
        check_records_and_console(network.hosts, services)
    finally:
        network.close()
    print("1 passed, 0 failed")


if __name__ == "__main__":
    main()
