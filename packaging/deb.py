"""The Debian package: a tree of files, and dpkg-deb."""

import gzip
import os
import shutil
import subprocess
from pathlib import Path

import linking
import manual_pages

HERE = Path(__file__).resolve().parent
CONFIGURATION = ["/etc/yakt/controller.properties", "/etc/default/yakt"]
CONTROL = """\
Package: yakt
Version: {version}
Architecture: {architecture}
Maintainer: The YAKt project <yakt@localhost>
Installed-Size: {kib}
Depends: {dependencies}
Section: net
Priority: optional
Description: Controller of an Apache Kafka cluster
 A quorum of YAKt nodes takes the place of an Apache Kafka KRaft controller
 quorum. Unmodified brokers, clients and tools of Kafka 3.9 and 4.x work with it.
"""


def lay_out(tree, program, speaks, notices):
    """Lays out what is installed. `speaks` is the program as this machine can run it."""
    def put(source, at, mode=0o644):
        path = tree / at
        path.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, path)
        path.chmod(mode)

    def write(text, at):
        path = tree / at
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text)

    say = lambda *words: subprocess.run([speaks, *words], check=True, stdout=subprocess.PIPE).stdout
    put(program, "usr/bin/yakt", 0o755)
    put(HERE / "controller.properties", "etc/yakt/controller.properties", 0o640)
    put(HERE / "debian/default", "etc/default/yakt")
    put(HERE / "yakt.service", "usr/lib/systemd/system/yakt.service")
    put(HERE / "alerts.yml", "usr/share/doc/yakt/alerts.yml")
    for name, page in manual_pages.by_path().items():
        put(page, name)
    write(notices.encode(), "usr/share/doc/yakt/copyright")
    write(say("completions", "bash"), "usr/share/bash-completion/completions/yakt")
    write(say("completions", "zsh"), "usr/share/zsh/vendor-completions/_yakt")
    write(say("completions", "fish"), "usr/share/fish/vendor_completions.d/yakt.fish")
    changes = (HERE.parent / "CHANGELOG.md").read_bytes()
    write(gzip.compress(changes, mtime=0), "usr/share/doc/yakt/changelog.gz")
    pages = tree / "usr/share/man/man1"
    pages.mkdir(parents=True)
    say("manual", pages)
    for page in sorted(pages.iterdir()):
        (pages / f"{page.name}.gz").write_bytes(gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()


def make(tree, package, version, architecture, made_at, fast):
    """Makes the package of this tree, all files as old as `made_at`."""
    control = tree / "DEBIAN"
    size = sum(file.stat().st_size for file in tree.rglob("*") if file.is_file())
    control.mkdir()
    for script in ["postinst", "prerm", "postrm"]:
        shutil.copyfile(HERE / "debian" / script, control / script)
        (control / script).chmod(0o755)
    (control / "conffiles").write_text("".join(f"{file}\n" for file in CONFIGURATION))
    dependencies = ", ".join(["adduser", *linking.debian_dependencies(tree / "usr/bin/yakt")])
    text = CONTROL.format(version=version, architecture=architecture, dependencies=dependencies, kib=size // 1024)
    (control / "control").write_text(text)
    for folder in [tree, *(it for it in tree.rglob("*") if it.is_dir())]:
        folder.chmod(0o755)
    for file in tree.rglob("*"):
        os.utime(file, (made_at, made_at))
    command = ["dpkg-deb", "--root-owner-group", *(["-Zgzip", "-z1"] if fast else ["-Zxz"]), "--build", tree, package]
    environment = dict(os.environ, SOURCE_DATE_EPOCH=str(made_at))
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL, env=environment)
