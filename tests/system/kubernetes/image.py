"""Writes an image archive from local files, for `cluster.sh load`."""

import argparse
import hashlib
import io
import json
import platform
import re
import subprocess
import tarfile


def output(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def put(tar: tarfile.TarFile, name: str, content: bytes = b"", **fields: object) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    for field, value in fields.items():
        setattr(member, field, value)
    tar.addfile(member, io.BytesIO(content))


def layer(options: argparse.Namespace) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", dereference=True) as tar:
        put(tar, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
        if options.busybox:
            tar.add(options.busybox, "bin/busybox")
            for applet in sorted(set(output(options.busybox, "--list").split()) - {"busybox"}):
                put(tar, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
        for pair in options.add:
            tar.add(*pair.split("="))
        for library in sorted(set(re.findall(r"(/\S+) \(0x", output("ldd", *options.libraries_of)))):
            tar.add(library)
    return out.getvalue()


def base(path: str | None) -> tuple[dict, list[bytes]]:
    """The configuration and the layers of an archive, or of an empty image."""
    if not path:
        architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
        rootfs = {"type": "layers", "diff_ids": []}
        return {"architecture": architecture, "os": "linux", "config": {"Env": ["PATH=/usr/bin:/bin"]}, "rootfs": rootfs}, []
    with tarfile.open(path) as tar:
        manifest = json.load(tar.extractfile("manifest.json"))[0]
        return json.load(tar.extractfile(manifest["Config"])), [tar.extractfile(name).read() for name in manifest["Layers"]]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("archive")
    parser.add_argument("name")
    parser.add_argument("--entrypoint", type=str.split)
    parser.add_argument("--user")
    parser.add_argument("--workdir")
    parser.add_argument("--env", metavar="NAME=VALUE", action="append", default=[])
    parser.add_argument("--base", metavar="ARCHIVE")
    parser.add_argument("--busybox", metavar="PROGRAM")
    parser.add_argument("--add", metavar="SOURCE=TARGET", action="append", default=[])
    parser.add_argument("--libraries-of", metavar="PROGRAM", action="append", default=[])
    options = parser.parse_args()

    config, layers = base(options.base)
    layers.append(layer(options))
    config["rootfs"]["diff_ids"].append("sha256:" + hashlib.sha256(layers[-1]).hexdigest())
    config.pop("history", None)
    given = {"Entrypoint": options.entrypoint, "User": options.user, "WorkingDir": options.workdir, "Env": options.env}
    config["config"] |= {key: value for key, value in given.items() if value}
    files = {f"{number}.tar": content for number, content in enumerate(layers)}
    manifest = [{"Config": "config.json", "RepoTags": [options.name], "Layers": list(files)}]
    files |= {"config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()}
    with tarfile.open(options.archive, "w") as tar:
        for name, content in files.items():
            put(tar, name, content)


main()
