"""Tries the packages where people have them: see scripts/package --help.

Everything runs in mount, network and process namespaces of its own, which end with it. The package is installed into
Debian systems that debootstrap makes, or (--quick) this machine's own below an overlay that is thrown away.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path

import linking
import make
from machine import TIMEOUT_S, System, end_all, give_devices, holds, is_well, mount, must, overlay, run, start, wait

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
INSIDE = "YAKT_PACKAGE_TEST"
# Without the work that other packages would have of it: manual pages are indexed for a while.
DPKG = ["dpkg", "--no-triggers", "--force-unsafe-io"]
PROMTOOL = ROOT / "target/compat/promtool"
# Small systems from Debian's packages. Each folder ends with the name of its release.
DEBIAN = {"Debian 12": ROOT / "target/package/debian-bookworm", "Debian 13": ROOT / "target/package/debian-trixie"}
DEBIAN_PACKAGES = "adduser,systemd-sysv,dbus,libnss-myhostname,libnss-resolve,libnss-mdns"
# The line `hosts` of nsswitch.conf, as distributions have it.
HOST_SOURCES = [
    "files dns",
    "files dns myhostname",
    "files resolve [!UNAVAIL=return] dns",
    "files mdns4_minimal [NOTFOUND=return] dns",
]


# What is upgraded from: no release ever had this number.
BEFORE = "0.0.1-1"


def of_before(package, folder):
    """The package of an older version: another number, and another text in a file that was not edited. To pack the
    same program twice as it is packed for people takes long."""
    tree = folder / "before"
    must("dpkg-deb", "--raw-extract", package, tree)
    control = tree / "DEBIAN/control"
    control.write_text(re.sub("^Version: .*", f"Version: {BEFORE}", control.read_text(), flags=re.MULTILINE))
    (tree / "etc/default/yakt").write_text("# As it was.\n")
    must("dpkg-deb", "--root-owner-group", "-Znone", "--build", tree, folder / "before.deb")
    shutil.rmtree(tree)
    return folder / "before.deb"


def pages_in_messages() -> set[str]:
    """The pages of the manual that the source names, by their paths in a package."""
    source = "".join(file.read_text() for file in (HERE.parent / "src").rglob("*.rs"))
    return {f"usr/share/doc/yakt/{page}" for page in re.findall(r"docs/[\w/-]+\.md", source)}


def the_package(folder, system, first, second):
    """Installed, started, upgraded while it runs, removed."""
    inside = system.root / "tmp/packages"
    inside.mkdir()
    install = lambda packages: system.run(*DPKG, "--install", f"/tmp/packages/{packages.name}")
    for packages in [first, second]:
        shutil.copy(packages, inside)
    status, said = install(first)
    assert status == 0, said
    holds("the installation", said, "edit /etc/yakt/controller.properties")
    listed_files = system.must("dpkg", "--listfiles", "yakt")
    assert all(page in listed_files for page in pages_in_messages()), listed_files
    rights = system.must("stat", "-c", "%U:%G %a", "/var/lib/yakt", "/etc/yakt/controller.properties")
    assert rights.split("\n")[:2] == ["yakt:yakt 750", "root:yakt 640"], rights

    yakt = lambda *words: system.run("runuser", "-u", "yakt", "--", "/usr/bin/yakt", *words)
    configuration = "/etc/yakt/controller.properties"
    status, said = yakt("doctor", configuration)
    assert status == 0, said

    def run_it(name):
        command = ["runuser", "-u", "yakt", "--", "/usr/bin/yakt", "run", configuration]
        node = system.start(folder / f"{name}.log", *command)
        wait("the node", lambda: yakt("status", "--config", configuration), is_well)
        return node

    system.must("chown", "root:root", "/var/lib/yakt")
    status, said = yakt("run", configuration)
    assert status == 1 and said.count("\n") == 1, said
    holds("wrong rights", said, "yakt: ", "/var/lib/yakt", "Permission denied")
    holds("wrong rights", yakt("doctor", configuration)[1], "may not write into /var/lib/yakt")
    system.must("chown", "yakt:yakt", "/var/lib/yakt")

    # Root may read what the service may not, and leaves files that it cannot write.
    holds("root's look", system.run("/usr/bin/yakt", "doctor", configuration)[1], "runuser -u yakt -- yakt doctor")
    system.must("install", "-o", "root", "-m", "0600", "/dev/null", "/var/lib/yakt/.lock")
    status, said = yakt("doctor", configuration)
    assert status == 1, said
    holds("a file of root's", said, "yakt may not write /var/lib/yakt/.lock: chown -R yakt /var/lib/yakt")
    system.must("rm", "/var/lib/yakt/.lock")

    # The service starts although root has run the node, and however often it has failed.
    by_root = system.start(folder / "root.log", "/usr/bin/yakt", "run", configuration)
    wait("root's node", lambda: yakt("status", "--config", configuration), is_well)
    stop(by_root)
    unit = (system.root / "usr/lib/systemd/system/yakt.service").read_text()
    system.must(*re.search(r"(?m)^ExecStartPre=-\+(.*)", unit)[1].split())
    holds("the unit", unit, "\nStartLimitIntervalSec=0\n")

    packaged = (system.root / configuration[1:]).read_text()
    (system.root / configuration[1:]).write_text(packaged + "log.dirs=/var/tmp/yakt\n")
    holds("the sandbox", yakt("doctor", configuration)[1], "/var/tmp/yakt is in /var/tmp, which the systemd service cannot see")
    (system.root / configuration[1:]).write_text(packaged)

    node = run_it("first")
    cluster = lambda: re.search("Cluster +(.*)", yakt("status", "--config", configuration)[1])[1]
    before = cluster()
    with open(system.root / configuration[1:], "a") as file:
        file.write("num.partitions=7\n")
    status, said = install(second)
    assert status == 0, said
    holds("an upgrade while it runs", said, "still runs the program from before; restart it")
    holds("an edited file", (system.root / configuration[1:]).read_text(), "num.partitions=7")
    assert "As it was" not in (system.root / "etc/default/yakt").read_text(), "an unedited file is replaced by the new version"
    assert system.must("dpkg-query", "--show", "--showformat=${Version}", "yakt").startswith(make.version())
    stop(node)
    node = run_it("second")
    assert cluster() == before, "the data is kept"
    stop(node)

    status, said = system.run(*DPKG, "--remove", "yakt")
    assert status == 0 and not (system.root / "usr/bin/yakt").exists(), said
    holds("a removed package", (system.root / configuration[1:]).read_text(), "num.partitions=7")
    status, said = system.run(*DPKG, "--purge", "yakt")
    assert status == 0 and not (system.root / configuration[1:]).exists(), said
    holds("a purged package", said, "stays in /var/lib/yakt")
    assert (system.root / "var/lib/yakt/meta.properties").exists(), "data is never removed"


def stop(node):
    """SIGTERM to the program itself, which may be the child of the tool that changed the user."""
    children = Path(f"/proc/{node.pid}/task/{node.pid}/children").read_text().split()
    must("kill", children[0] if children else node.pid)
    assert node.wait(TIMEOUT_S) == 0, "it ends well"


def what_prometheus_says(folder, program):
    """The page of a node that has been asked for this and that, and the rules over it."""
    promtool = shutil.which("promtool") or shutil.which(PROMTOOL)
    if promtool is None:
        print("skipped: what Prometheus says, for there is no promtool (scripts/setup --all)")
        return
    must(promtool, "check", "rules", HERE / "alerts.yml")
    must(promtool, "test", "rules", HERE / "alerts.test.yml")
    must(promtool, "check", "config", HERE / "scrape.yml")
    panels = json.loads((HERE / "grafana.json").read_text())["panels"]
    asked = [it["expr"].replace("$__rate_interval", "1m") for panel in panels for it in panel.get("targets", [])]
    rules = [{"record": f"panel_{number}", "expr": expression} for number, expression in enumerate(asked)]
    (folder / "panels.yml").write_text(json.dumps({"groups": [{"name": "panels", "rules": rules}]}))
    must(promtool, "check", "rules", folder / "panels.yml")
    node = start(folder / "metrics.log", program, "run", cwd=folder)
    wait("the node", lambda: run(program, "status", "127.0.0.1:9093"), is_well)
    wait("its HTTP listener", (folder / "metrics.log").read_text, lambda text: "is up." in text)
    page = urllib.request.urlopen("http://127.0.0.1:5012/metrics").read().decode()
    _, said = run(promtool, "check", "metrics", input=page)
    # Programs have asked for this label since the first release.
    kept = "kafka_server_metadataloader_finalizedlevel"
    complaints = [line for line in said.splitlines() if line and not line.startswith(kept)]
    assert not complaints, complaints
    names = set(re.findall("^([a-z_]+)", page, re.MULTILINE))
    rules = (HERE / "alerts.yml").read_text()
    # A single node without TLS and without brokers has none of these.
    conditional = {"yakt_broker_problems", "yakt_certificate_end_seconds", "yakt_peer_round_trip_seconds"}
    asked = set(re.findall("(?:kafka|yakt)_[a-z_]+", rules)) - conditional
    assert asked <= names, f"rules use metrics that are not exported: {asked - names}"
    node.terminate()
    assert node.wait(TIMEOUT_S) == 0


def as_a_service(folder, debian, first, second):
    """The life of the package in a Debian that systemd runs: packaging/trial/trial.sh. What it says is judged here."""
    inside = folder / f"trial-{debian.name}"
    inside.mkdir()
    for file, name in [(first, "first.deb"), (second, "second.deb"), (HERE / "trial/trial.sh", "trial.sh")]:
        shutil.copy(file, inside / name)
    boot = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--volatile=overlay", "--private-network"]
    boot += [f"--directory={debian}", f"--bind={inside}:/packages"]
    boot += [f"--bind-ro={HERE}/trial/trial.service:/etc/systemd/system/trial.service"]
    status, said = run("timeout", 180, *boot, "--boot", "systemd.wants=trial.service")
    log = inside / "said"
    assert log.exists(), f"systemd does not start here (status {status}):\n{said}"
    # Each command stands behind a plus.
    steps = dict(step.partition("\n")[::2] for step in re.split(r"^\+ ", log.read_text(), flags=re.MULTILINE))
    show = "systemctl show --property "
    installed = "ActiveState=active", "StatusText=Node 1 leads in epoch", "LimitNOFILE=65536"
    holds("the service", steps[show + "ActiveState,StatusText,LimitNOFILE yakt"], *installed)
    holds("its user", next(said for step, said in steps.items() if step.startswith("stat ")), "yakt")
    assert steps["systemctl reload yakt"] == "", steps["systemctl reload yakt"]
    holds("an upgrade", steps[show + "ActiveState,StatusText,NRestarts yakt"], "ActiveState=active", "NRestarts=0")
    holds("a service that was killed", steps[show + "ActiveState,NRestarts yakt"], "ActiveState=active", "NRestarts=1")
    holds("its log", steps["journalctl --no-pager --unit yakt --output cat"], "SIGHUP: reloading yakt.log and certificates")
    holds("a removed service", steps["systemctl is-active yakt"], "inactive")
    holds("its data", steps["ls /var/lib/yakt"], "meta.properties")


def a_full_disk(folder, first):
    """The package does not fit: dpkg says so, and leaves nothing half there."""
    system = overlay(folder / "full", "12m")
    mount("--bind", first.parent, system.root / "mnt")
    status, said = system.run(*DPKG, "--install", f"/mnt/{first.name}")
    assert status != 0, said
    holds("a full disk", said, "No space left on device")
    assert not (system.root / "usr/bin/yakt").exists(), "nothing is half there"


def a_full_data_disk(folder: Path, program: Path) -> None:
    """A nearly full disk is a problem of the cluster. On a full one the node says what to do, and starts once there is room."""
    disk = folder / "small"
    disk.mkdir()
    mount("-t", "tmpfs", "-o", "size=200m", "tmpfs", disk)
    file = folder / "small.properties"
    file.write_text((HERE / "controller.properties").read_text() + f"log.dirs={disk}/data\n")

    def runs_until(is_there: Callable[[tuple[int, str]], bool]) -> None:
        node = start(folder / "small.log", program, "run", file)
        wait("the node on a small disk", lambda: run(program, "status", "127.0.0.1:9093"), is_there)
        stop(node)

    runs_until(is_well)
    must("fallocate", "--length", shutil.disk_usage(disk).free - 10_000_000, disk / "most")
    runs_until(lambda answer: answer[0] == 2 and "1 controller is short of disk space" in answer[1])
    must("rm", "-f", disk / "data/raft/disk-reserve")
    must("fallocate", "--length", shutil.disk_usage(disk).free, disk / "rest")
    for command in ["run", "doctor"]:
        status, said = run(program, command, file)
        assert status == 1, said
        holds(f"yakt {command} on a full disk", said, "is full: 0 KiB are left. Free space on it")
    must("rm", disk / "most", disk / "rest")
    runs_until(is_well)


def a_full_ext4_disk(folder: Path, program: Path) -> None:
    """ext4 reports free blocks that it gives to nobody, and others that it gives only to the real root."""
    disk, file = folder / "ext4", folder / "ext4.properties"
    disk.mkdir()
    file.write_text((HERE / "controller.properties").read_text() + f"log.dirs={disk}/data\n")
    if run("losetup", "--find")[0] != 0:
        print("skipped: a full ext4 disk, for there is no loop device")
        return
    user = ["setpriv", "--reuid", "1000", "--regid", "1000", "--clear-groups"]
    folder.chmod(0o755)
    for name, owner, as_user in [("root", 0, []), ("rootless", 1000, [*user, "unshare", "--map-root-user"])]:
        device = folder / f"{name}.ext4"
        must("truncate", "--size", "8G", device)
        must("mkfs.ext4", "-q", "-E", f"nodiscard,lazy_journal_init=1,root_owner={owner}:{owner}", device)
        mount("-o", "loop,noinit_itable", device, disk)
        status = lambda: run(program, "status", "127.0.0.1:9093")
        node = start(folder / "ext4.log", *as_user, program, "run", file)
        wait("the node", status, is_well)
        wait("its reserve", (disk / "data/raft/disk-reserve").exists, bool)
        stop(node)
        fill = "for size in 1G 64M 4M 256K 4K; do while fallocate -l $size $0/other$((n += 1)); do :; done; done"
        run(*as_user, "sh", "-c", fill, disk)
        node = start(folder / "ext4.log", *as_user, program, "run", file)
        wait(f"the node of {name} on a full disk", status, lambda answer: "short of disk space" in answer[1])
        stop(node)
        must("umount", disk)
        device.unlink()


def static_glibc(folder: Path) -> None:
    """No package is made of a program that would crash in the modules of other hosts."""
    source = '#include <netdb.h>\nint main(void) { struct addrinfo *found; return getaddrinfo("c1", 0, 0, &found); }'
    must("cc", "-static", "-x", "c", "-o", folder / "static", "-", input=source)
    status, said = run(sys.executable, HERE / "make.py", "--to", folder / "refused", "--binary", folder / "static")
    assert status != 0 and not (folder / "refused").exists(), said
    holds("static glibc", said, "is linked statically with glibc")


def without_dns(log: Path, root: Path, command: Callable[..., list[str]], **options: object) -> set[str]:
    """A controller on the host c1 keeps running while no name server answers, whichever modules nsswitch.conf names. Returns
    the modules that it has loaded. `command` gives the command line of yakt with some arguments."""
    (root / "etc/resolv.conf").unlink(missing_ok=True)
    (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    keys = ["node.id=1", "listeners=CONTROLLER://:9093", "log.dirs=/tmp/without-dns", "controller.quorum.auto.join.enable=true"]
    keys += ["controller.quorum.bootstrap.servers=c1:9093,c2:9093"]
    modules = set()
    for sources in HOST_SOURCES:
        (root / "etc/nsswitch.conf").write_text(f"passwd: files\ngroup: files\nhosts: {sources}\n")
        log.write_text("")
        node = start(log, *command("run", "--cluster-id=names", *(f"--override={key}" for key in keys)), **options)
        has_looked_up = lambda text, node=node: "c2:9093 cannot be reached" in text or node.poll() is not None
        wait(f"a look-up with {sources}", log.read_text, has_looked_up)
        for host in ["c1", "c2"]:
            status, said = run(*command("status", f"{host}:9093"), **options)
            assert status in (1, 2), f"yakt status {host} with {sources}: status {status}\n{said}"
        assert node.poll() is None, f"the node has ended with {sources}: status {node.returncode}"
        modules |= set(re.findall(r"libnss_(\w+)\.so", Path(f"/proc/{node.pid}/maps").read_text()))
        stop(node)
    return modules


def the_package_without_dns(folder: Path, system: System, package: Path, has_modules: bool) -> None:
    shutil.copy(package, system.root / "tmp")
    system.must(*DPKG, "--install", f"/tmp/{package.name}")
    modules = without_dns(folder / "names.log", system.root, lambda *words: system.command("yakt", *words))
    if has_modules and linking.interpreter(system.root / "usr/bin/yakt"):
        assert modules >= {"myhostname", "resolve", "mdns4_minimal"}, f"only {modules} were loaded"


def the_image_without_dns(folder: Path, image: Path) -> None:
    """Also with the nsswitch.conf of a host, whose modules the image lacks."""
    root = folder / "image-without-dns"
    unpacked(image, root)
    (root / "dev").mkdir()
    give_devices(root)
    without_dns(folder / "names.log", root, lambda *words: ["chroot", "--userspec=1000:1000", root, "/usr/bin/yakt", *words])


def unpacked(image, folder):
    """The image's files, and its configuration."""
    with tarfile.open(image) as archive:
        read = lambda name: archive.extractfile(name).read()
        at = lambda it: "blobs/" + it["digest"].replace(":", "/")
        index = json.loads(read("index.json"))
        manifest = json.loads(read(at(index["manifests"][0])))
        for layer in manifest["layers"]:
            with tarfile.open(fileobj=archive.extractfile(at(layer))) as files:
                files.extractall(folder, filter="fully_trusted")
        docker = json.loads(read("manifest.json"))[0]
        assert docker["Config"] == at(manifest["config"])
        return json.loads(read(at(manifest["config"])))["config"]


def the_image(folder, image):
    """Its entry point, as its user, over files that cannot be written: as it is, by variables, by a mounted file."""
    root = folder / "image"
    config = unpacked(image, root)
    assert config["User"] == "1000", "runAsNonRoot takes no name"
    assert all((root / page).is_file() for page in pages_in_messages())
    data = config["WorkingDir"]
    mount("--bind", root, root)
    # As every engine does.
    (root / "dev").mkdir()
    give_devices(root)
    for at, mode in [(data, "0750"), ("/mnt/shared/config", "0755"), ("/tmp", "1777")]:
        mount("-t", "tmpfs", "-o", f"mode={mode},uid=1000,gid=1000", "tmpfs", root / at[1:])
    mount("-o", "remount,bind,ro", root)
    programs = config["Entrypoint"]

    def enter(variables):
        # There is no env in the image, and no shell.
        variables = dict(variable.split("=", 1) for variable in [*config["Env"], *variables])

        def go_in():
            os.chroot(root)
            os.chdir(data)
            os.setgroups([])
            os.setgid(1000)
            os.setuid(1000)

        return {"env": variables, "preexec_fn": go_in}

    def runs(name, variables, listens, cluster=None):
        node = start(folder / f"{name}.log", *programs, *config["Cmd"], **enter(variables))
        status = lambda: run(*programs, "status", f"localhost:{listens}", **enter([]))
        _, text = wait(f"the image ({name})", status, is_well)
        holds(name, text, "1 of 1 voters are up to date", cluster or "Cluster")
        node.terminate()
        assert node.wait(TIMEOUT_S) == 0, "it ends well"
        return re.search("Cluster +(.*)", text)[1]

    own = runs("as it is", [], 9093)
    advertised = "KAFKA_ADVERTISED_LISTENERS=CONTROLLER://localhost:9093"
    for variable in ["KAFKA_NUM_PARTITIONS=3", "KAFKA_HEAP_OPTS=-Xmx1g", advertised]:
        runs("with " + variable.partition("=")[0], [variable], 9093, own)
    described = {
        "KAFKA_PROCESS_ROLES": "controller",
        "KAFKA_NODE_ID": "7",
        "KAFKA_LISTENERS": "CONTROLLER://:19093",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "7@localhost:19093",
        "KAFKA_LOG_DIRS": f"{data}/by-variables",
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
    }
    variables = [f"{name}={value}" for name, value in described.items()]
    runs("by variables", variables, 19093, "4L6g3nShT-eMCtK--X86sw")
    # As in Apache's example of a quorum that can change: the servers are not this node alone.
    del described["KAFKA_CONTROLLER_QUORUM_VOTERS"]
    described |= {
        "KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "localhost:19093,localhost:19094",
        "KAFKA_LOG_DIRS": f"{data}/dynamic",
        "STORAGE_FORMAT_ARGS": "--initial-controllers 7@localhost:19093:HuwpaoxFHE2B-Yj6GvZ1Tw",
    }
    runs("formatted by options", [f"{name}={value}" for name, value in described.items()], 19093)
    mounted = "process.roles=controller\nnode.id=8\ncontroller.listener.names=CONTROLLER\n" \
        "listeners=CONTROLLER://:29093\ncontroller.quorum.voters=8@localhost:29093\n" \
        f"log.dirs={data}/mounted\n"
    (root / "mnt/shared/config/server.properties").write_text(mounted)
    status, said = run(*programs, *config["Cmd"], **enter([]))
    assert status == 1, said
    holds("another directory of the same volume", said, f"holds the metadata of cluster {own}")
    runs("by a mounted file", ["CLUSTER_ID=another"], 29093, "another")


def inside(asked):
    must("mount", "--make-rprivate", "/")
    must("ip", "link", "set", "lo", "up")
    must("hostname", "c1")
    folder = Path(os.environ[INSIDE])
    made = folder / "made"
    # Not as small as it could be, and quick.
    must(sys.executable, HERE / "make.py", "--trial", "--to", made, "--binary", asked.binary)
    package = next(made.glob("*.deb"))
    container = next(made.glob("*.oci.tar"))
    program = next(it for it in made.iterdir() if it.name.endswith("64"))
    before = of_before(package, folder)

    def same_bytes():
        again = folder / "again.tar"
        make.make_image(again, program, [], "amd64", True)
        assert again.read_bytes() == container.read_bytes(), "the same program makes the same image"
        must("sha256sum", "--check", "--quiet", next(made.glob("*.sha256")).name, cwd=made)

    def system(name: str, below: Path) -> System:
        return overlay(folder / f"{name}-{below.name}", "1g", below)

    tests = {
        "the same bytes": same_bytes,
        "a full disk": lambda: a_full_disk(folder, package),
        "the image": lambda: the_image(folder, container),
        "the image without DNS": lambda: the_image_without_dns(folder, container),
        "Prometheus": lambda: what_prometheus_says(folder, program),
        "a full data disk": lambda: a_full_data_disk(folder, program),
        "a full ext4 disk": lambda: a_full_ext4_disk(folder, program),
        "static glibc": lambda: static_glibc(folder),
    }
    for name, below in ({"this host": Path("/")} if asked.quick else DEBIAN).items():
        tests[f"the package on {name}"] = lambda below=below: the_package(folder, system("life", below), before, package)
        tests[f"the package on {name} without DNS"] = lambda below=below: the_package_without_dns(
            folder, system("names", below), package, not asked.quick
        )
        if not asked.quick:
            tests[f"the service on {name}"] = lambda below=below: as_a_service(folder, below, before, package)
    failed = 0
    for name, test in tests.items():
        begun = time.monotonic()
        try:
            test()
            print(f"{name}: ok, {time.monotonic() - begun:.1f} s", flush=True)
        except (AssertionError, OSError) as error:
            failed += 1
            print(f"{name}: FAILED: {error}", flush=True)
            for log in sorted(folder.glob("*.log")):
                print(f"-- {log.name}\n{log.read_text(errors='replace')[-2000:]}", flush=True)
        end_all()
    print(f"{len(tests) - failed} passed, {failed} failed")
    return 1 if failed else 0


def make_debian(root: Path) -> None:
    lacking = [tool for tool in ["debootstrap", "systemd-nspawn"] if shutil.which(tool) is None]
    if lacking:
        sys.exit(f"package: the test needs {' and '.join(lacking)}: packages debootstrap and systemd-container")
    shutil.rmtree(root, ignore_errors=True)
    must("debootstrap", "--variant=minbase", f"--include={DEBIAN_PACKAGES}", root.name.partition("-")[2], root)
    (root / "made").touch()


def main():
    parser = argparse.ArgumentParser(prog="scripts/package --test")
    parser.add_argument("--quick", action="store_true")
    parser.add_argument("--binary", type=Path)
    asked = parser.parse_args()
    if os.environ.get(INSIDE):
        sys.exit(inside(asked))
    if os.geteuid() != 0:
        sys.exit("package: the test needs root, for file systems of its own")
    for root in [] if asked.quick else DEBIAN.values():
        if not (root / "made").exists():
            make_debian(root)
    # There is no network later on.
    binary = asked.binary or make.build(os.uname().machine)[0]
    # Its processes and mounts are isolated, and end with it. Only then is the folder removed.
    alone = ["unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
    with tempfile.TemporaryDirectory() as folder:
        variables = os.environ | {INSIDE: folder}
        again = [sys.executable, __file__, "--binary", binary.absolute(), *(["--quick"] if asked.quick else [])]
        done = subprocess.run([*alone, *again], env=variables)
    sys.exit(done.returncode)


if __name__ == "__main__":
    main()
