"""Programs, files and devices for packaging/test.py. It stands in namespaces of its own, which end with all of it."""

import os
import stat
import subprocess
import time
from pathlib import Path

TIMEOUT_S = 30
STARTED = []


def run(*command, **more):
    """Runs to the end; gives back the status and all that was said."""
    more = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "stdin": subprocess.DEVNULL} | more
    if "input" in more:
        del more["stdin"]
    done = subprocess.run([str(part) for part in command], text=True, errors="replace", **more)
    return done.returncode, done.stdout


def must(*command, **more):
    status, said = run(*command, **more)
    assert status == 0, f"{' '.join(map(str, command))}: status {status}\n{said}"
    return said


def start(log, *command, **more):
    """Starts a program that goes on, and writes here what it says."""
    with open(log, "a") as out:
        options = {"stdout": out, "stderr": out, "stdin": subprocess.DEVNULL} | more
        STARTED.append(subprocess.Popen([str(part) for part in command], **options))
    return STARTED[-1]


def wait(what, ask, is_there):
    """Asks again and again until the answer is such; gives it back."""
    end = time.monotonic() + TIMEOUT_S
    while not is_there(answer := ask()):
        assert time.monotonic() < end, f"{what} does not come; the last answer was {answer}"
        time.sleep(0.05)
    return answer


def is_well(answer):
    """What `yakt status` ends with."""
    return answer[0] == 0


def holds(what, text, *words):
    for word in words:
        assert word in text, f"{what}: {word!r} is not in\n{text}"


class System:
    """A system of files in which commands are run."""

    def __init__(self, root):
        self.root = Path(root)

    def command(self, *command):
        clean = ["/usr/bin/env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive"]
        return [str(part) for part in ["chroot", self.root, *clean, *command]]

    def run(self, *command):
        return run(*self.command(*command))

    def must(self, *command):
        return must(*self.command(*command))

    def start(self, log, *command):
        return start(log, *self.command(*command))


def mount(*words):
    must("mount", *words)


def overlay(folder, size, below="/"):
    """These files, and room for changes that are forgotten."""
    folder.mkdir()
    mount("-t", "tmpfs", "-o", f"size={size}", "tmpfs", folder)
    for part in ["changes", "work", "all"]:
        (folder / part).mkdir()
    layers = f"lowerdir={below},upperdir={folder}/changes,workdir={folder}/work"
    mount("-t", "overlay", "overlay", "-o", layers, folder / "all")
    root = folder / "all"
    mount("-t", "proc", "proc", root / "proc")
    mount("-t", "tmpfs", "tmpfs", root / "run")
    give_devices(root)
    return System(root)


def give_devices(root):
    """Devices of its own: what is done to them reaches no others."""
    mount("-t", "tmpfs", "tmpfs", root / "dev")
    for name, minor in [("null", 3), ("zero", 5), ("random", 8), ("urandom", 9)]:
        os.mknod(root / "dev" / name, 0o666 | stat.S_IFCHR, os.makedev(1, minor))
        (root / "dev" / name).chmod(0o666)


def end_all():
    """Ends what a test that failed has left."""
    for process in STARTED:
        process.kill()
        process.wait()
    STARTED.clear()
