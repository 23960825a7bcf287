"""Stand-ins for the commands with which the manual manages hosts, because the hosts of the examples have no systemd.

    sudo         runs the command without YAKT_COMMAND_CONFIG. The users yakt and kafka are other names of root, so no file
                 permission is tested.
    systemctl    start, stop, restart, reload, kill, is-active, enable and disable, for yakt and kafka. The service yakt runs
                 the command of packaging/yakt.service with /etc/default/yakt, and its start waits for the node's notification.
                 The service kafka runs the host's last kafka-server-start.sh, or else /etc/kafka/broker.properties.
                 A service that fails is not restarted. The service nginx runs in one process. The start of a unit in
                 /etc/systemd/system runs its ExecStart once, and a timer never fires.
    deb-systemd-invoke  is systemctl, for the scripts of the package.
    journalctl   prints the log of the service that -u names, and ignores other options.
    ssh, scp     reach the other hosts.

scripts/package --test runs the real unit under systemd.
"""

import contextlib
import os
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

COMMANDS = ("sudo", "systemctl", "deb-systemd-invoke", "journalctl", "ssh", "scp")
# After this time systemd kills a service that does not stop.
STOP_SECONDS = 90
UNITS = {
    "yakt": "yakt run /etc/yakt/controller.properties",
    "kafka": "kafka-server-start.sh /etc/kafka/broker.properties",
    "nginx": "nginx -g 'daemon off; master_process off;'",
}
OWN_UNITS = Path("/etc/systemd/system")
INACTIVE = 3


class Service:
    """A service of a host. Its state is in files, because the runner and the commands of a page both change it."""

    def __init__(self, folder: Path, host: str, unit: str):
        self.unit = unit
        self.pid_file, self.command_file, self.log, self.log_list = (
            folder / f"{host}-{unit}.{it}" for it in ("pid", "command", "log", "logs")
        )

    def adopt(self, pid: int, command: str, log: Path) -> None:
        """Treats a process as this service."""
        self.pid_file.write_text(str(pid))
        if self.unit == "kafka":
            self.command_file.write_text(command)
        self.log_list.write_text("\n".join(dict.fromkeys([*self.logs(), str(log)])))

    def logs(self) -> list[str]:
        return self.log_list.read_text().splitlines() if self.log_list.exists() else []

    def is_active(self) -> bool:
        """A process that has ended stays as a zombie with one thread until the runner exits."""
        try:
            status = Path(f"/proc/{self.pid_file.read_text()}/status").read_text()
        except OSError:
            return False
        return not ("State:\tZ" in status and "Threads:\t1\n" in status)

    def send(self, number: signal.Signals) -> None:
        if self.is_active():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(self.pid_file.read_text()), number)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> None:
        self.send(number)
        deadline = time.monotonic() + STOP_SECONDS
        while self.is_active():
            if time.monotonic() > deadline:
                self.send(signal.SIGKILL)
            time.sleep(0.05)
        self.pid_file.unlink(missing_ok=True)

    def start(self) -> None:
        if self.is_active():
            return
        command = self.command_file.read_text() if self.command_file.exists() else UNITS[self.unit]
        defaults = f"/etc/default/{self.unit}"
        script = f"set -a; [ ! -f {defaults} ] || . {defaults}; cd /root; exec {command}"
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
            notices.bind(f"{folder}/notify")
            environment = {"PATH": os.environ["PATH"], "NOTIFY_SOCKET": f"{folder}/notify"}
            with self.log.open("ab") as log:
                process = subprocess.Popen(
                    ["sh", "-c", script], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment
                )
            self.adopt(process.pid, command, self.log)
            while self.unit == "yakt":
                if select.select([notices], [], [], 0.1)[0] and b"READY=1" in notices.recv(4096):
                    break
                if process.poll() is not None:
                    raise SystemExit("Job for yakt.service failed because the control process exited with error code.")


def service(folder: Path, name: str) -> Service:
    unit = name.removesuffix(".service")
    if unit not in UNITS:
        raise SystemExit(f"Unit {name} is not imitated (tests/system/manual/stand_ins.py).")
    return Service(folder, socket.gethostname(), unit)


def run_once(file: Path) -> None:
    """Runs a service of the type oneshot. The yakt on PATH stands for that of the package."""
    command = re.findall(r"^ExecStart=(?:/usr/bin/)?(.*)", file.read_text(), re.MULTILINE)[0]
    os.execvpe("sh", ["sh", "-c", f"cd /; {command}"], {"PATH": os.environ["PATH"]})


def systemctl(folder: Path, words: list[str]) -> None:
    verb = next(it for it in words if not it.startswith("-"))
    if verb == "daemon-reload":
        return
    name = [it for it in words if not it.startswith("-")][-1]
    if name.endswith(".timer") and all((OWN_UNITS / name).with_suffix(it).exists() for it in (".timer", ".service")):
        return
    if verb == "start" and name not in UNITS and (OWN_UNITS / f"{name}.service").exists():
        run_once(OWN_UNITS / f"{name}.service")
    unit = service(folder, name)
    if verb == "try-restart":
        if not unit.is_active():
            return
        verb = "restart"
    if verb in ("enable", "disable"):
        if "--now" not in words:
            return
        verb = "start" if verb == "enable" else "stop"
    if verb == "start":
        unit.start()
    elif verb == "stop":
        unit.stop()
    elif verb == "restart":
        unit.stop()
        unit.start()
    elif verb == "reload":
        unit.send(signal.SIGHUP)
    elif verb == "kill":
        names = [it.removeprefix("--signal=").removeprefix("SIG") for it in words]
        number = next((signal.Signals[f"SIG{it}"] for it in names if it.isupper()), signal.SIGTERM)
        if number == signal.SIGKILL:
            unit.stop(number)
        else:
            unit.send(number)
    elif verb == "is-active":
        print("active" if unit.is_active() else "inactive")
        sys.exit(0 if unit.is_active() else INACTIVE)
    else:
        raise SystemExit(f"systemctl {verb} is not imitated (tests/system/manual/stand_ins.py).")


def process_of(folder: Path, host: str) -> str:
    """The id of the process that holds the namespaces of a host."""
    file = folder / f"{host.rpartition('@')[2]}.pid"
    if not file.exists():
        raise SystemExit(f"ssh: Could not resolve hostname {host}")
    return file.read_text()


def local_path(folder: Path, word: str) -> str:
    """A path of this host for an argument of scp."""
    host, is_remote, path = word.partition(":")
    return f"/proc/{process_of(folder, host)}/root{Path('/root') / path}" if is_remote else word


def main(folder: Path, name: str, words: list[str]) -> None:
    # Python ignores this signal, and a command would inherit that.
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    if name == "sudo":
        os.execvp("env", ["env", "-u", "YAKT_COMMAND_CONFIG", *(words[2:] if words[0] == "-u" else words)])
    elif name in ("systemctl", "deb-systemd-invoke"):
        systemctl(folder, words)
    elif name == "journalctl":
        os.execvp("cat", ["cat", "/dev/null", *service(folder, words[words.index("-u") + 1]).logs()])
    elif name == "ssh":
        host, *command = words[1:] if words[0].startswith("-") else words
        enter = ["nsenter", "-t", process_of(folder, host), "-n", "-m", "-u"]
        os.execvp("nsenter", [*enter, "sh", "-c", f"cd /root; {' '.join(command)}"])
    elif name == "scp":
        os.execvp("cp", ["cp", *(local_path(folder, it) for it in words)])


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:])
