"""Hosts for the examples: each has a network, a name and files of its own, and all are one machine.

A host sees this machine's files; what it writes below /etc, /home, /root, /var/lib and /var/backups is
kept apart and goes with the host.
"""

import contextlib
import os
import re
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

from stand_ins import UNITS, Service

from harness.process import Process

NETWORK = "10.33.0"
OWN_DIRECTORIES = ("etc", "home", "root")
TIMEOUT_SECONDS = 120
# One command can restart all brokers.
COMMAND_SECONDS = 300

# What the last command of a block leaves in the environment is there for the next, on each host. The file is replaced
# at once, because a server that has just been started may be reading it.
SHELL = """
set -a; . {session}
cd /root
{command}
status=$?
export -p | grep -vE ' (PWD|OLDPWD|SHLVL|_)=' >{session}.$$ && mv {session}.$$ {session}
exit $status
"""


def run(*words: str) -> None:
    subprocess.run(words, check=True)


class Network:
    """The hosts of one page, connected by a bridge."""

    def __init__(self, folder: Path, names: list[str], path: str):
        # The first process of a PID namespace ignores SIGTERM by default. Its exit ends all others.
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
        self.folder = folder
        self.session = folder / "environment"
        # What the last plan has printed after --confirm.
        self.code = "CODE"
        # Every host sees this folder; the pages say "copy" where the examples use it.
        self.session.write_text(f"export PATH='{path}' SHARED='{folder}' YAKT='{folder}/bin/yakt'\n")
        run("ip", "link", "add", "br0", "type", "bridge")
        run("ip", "link", "set", "br0", "up")
        self.hosts = {name: Host(self, name, number) for number, name in enumerate(names, 1)}
        for host in self.hosts.values():
            host.knows_all()

    def names(self) -> str:
        known = "".join(f"{NETWORK}.{number} {name}\n" for number, name in enumerate(self.hosts, 1))
        return f"127.0.0.1 localhost\n{known}"

    def close(self) -> None:
        for host in self.hosts.values():
            host.kill()
            run("ip", "link", "del", host.device)
            host.anchor.kill()
            host.anchor.wait()
        run("ip", "link", "del", "br0")


class Host:
    """A process that holds the namespaces of this host; commands enter them."""

    def __init__(self, network: Network, name: str, number: int):
        self.network = network
        self.name = name
        self.servers: list[Process] = []
        self.anchor = subprocess.Popen(["unshare", "--net", "--mount", "--uts", "sleep", "infinity"])
        wait_until(f"{name} has its namespaces", self.is_apart)
        self.device, address = f"v{number}", f"{NETWORK}.{number}/24"
        run("ip", "link", "add", self.device, "type", "veth", "peer", "name", "eth0", "netns", str(self.anchor.pid))
        run("ip", "link", "set", self.device, "master", "br0", "up")
        layers = network.folder / name
        layers.mkdir()
        mounts = [f"mount -t tmpfs tmpfs {layers}"]
        for it in OWN_DIRECTORIES:
            upper, work = layers / it / "upper", layers / it / "work"
            options = f"lowerdir=/{it},upperdir={upper},workdir={work}"
            mounts += [f"mkdir -p {upper} {work}", f"mount -t overlay overlay -o {options} /{it}"]
        # A directory that is a mount, as a controller's should be.
        disk = network.folder / f"{name}-disk"
        for it in ("lib", "backups"):
            mounts.append(f"mkdir -p {disk / it} && mount --bind {disk / it} /var/{it}")
        setup = [
            "ip link set lo up",
            f"ip addr add {address} dev eth0",
            "ip link set eth0 up",
            f"hostname {name}",
            *mounts,
            # The users of the services are other names of root.
            "sed -i '/^yakt:/d; /^kafka:/d' /etc/passwd /etc/group",
            "printf '%s:x:0:0::/root:/bin/sh\\n' yakt kafka >>/etc/passwd",
            "printf '%s:x:0:\\n' yakt kafka >>/etc/group",
        ]
        self.plain(" && ".join(setup))
        (network.folder / f"{name}.pid").write_text(str(self.anchor.pid))
        self.services = {unit: Service(network.folder, name, unit) for unit in UNITS}

    def is_apart(self) -> bool:
        own, its = (os.readlink(f"/proc/{pid}/ns/uts") for pid in ("self", self.anchor.pid))
        return own != its

    def knows_all(self) -> None:
        """Names of hosts are only known when there are all of them."""
        self.plain(f"cat >/etc/hosts <<'END'\n{self.network.names()}END")

    def inside(self, command: str) -> list[str]:
        return ["nsenter", "-t", str(self.anchor.pid), "-n", "-m", "-u", "sh", "-c", command]

    def plain(self, command: str) -> None:
        run(*self.inside(command))

    def shell(self, command: str) -> subprocess.CompletedProcess[str]:
        """Standard output and standard error together, as a terminal shows them."""
        command = command.replace("--confirm CODE", f"--confirm {self.network.code}")
        words = self.inside(SHELL.format(session=self.network.session, command=command))
        done = subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        if codes := re.findall(r"--confirm (\w\S*\w)", done.stdout):
            self.network.code = codes[-1]
        return done

    def start(self, command: str) -> Process:
        log = self.network.folder / f"{self.name}-{len(self.servers)}-{time.monotonic_ns()}.log"
        words = self.inside(f"set -a; . {self.network.session}; set +a; cd /root; exec {command}")
        self.servers.append(Process(command, words, log))
        self.servers[-1].start(wait=False)
        if found := re.match(r"(?:sudo (?:-u \w+ )?)?(yakt(?= run )|kafka(?=-server-start))", command):
            self.services[found.group(1)].adopt(self.servers[-1].popen().pid, command, log)
        return self.servers[-1]

    def stop(self) -> None:
        for server in reversed(self.servers):
            server.popen().terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                server.popen().wait(20)
            server.ensure_stopped()
        self.servers.clear()
        for service in self.services.values():
            service.stop()

    def kill(self) -> None:
        """Ends everything at once. A broker without controllers would take minutes for its controlled shutdown."""
        for service in self.services.values():
            service.stop(signal.SIGKILL)
        for server in self.servers:
            server.ensure_stopped()


def repeat_until_success(host: Host, command: str) -> None:
    done = []
    try:
        wait_until(command, lambda: (done.append(host.shell(command)) or done[-1].returncode) == 0)
    except TimeoutError as error:
        raise SystemExit(f"{error}\n{done[-1].stdout}") from None


def wait_until(what: str, condition: Callable[[], bool], seconds: float = TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"in {seconds:.0f} s it did not come true that {what}")
        time.sleep(0.2)
