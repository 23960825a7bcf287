"""The container image: one layer and what describes it, as the OCI image layout and as `docker load` wants it."""

import gzip
import hashlib
import io
import json
import tarfile
from datetime import UTC, datetime
from pathlib import Path

import manual_pages

HERE = Path(__file__).resolve().parent
# As in Apache's container image.
USER = 1000
DATA = "var/lib/kafka/data"
MOUNTED = "mnt/shared/config"
SECRETS = "etc/kafka/secrets"
OWN = "etc/kafka/docker/server.properties"
COMMAND = ["run", "--mounted", f"/{MOUNTED}", "--otherwise", f"/{OWN}"]
FILES = {
    "etc/passwd": f"root:x:0:0:root:/:\nappuser:x:{USER}:{USER}:appuser:/{DATA}:\n",
    "etc/group": f"root:x:0:\nappuser:x:{USER}:\n",
    # Engines put their own in its place.
    "etc/hosts": "127.0.0.1 localhost\n::1 localhost\n",
    "etc/nsswitch.conf": "hosts: files dns\n",
}


def archive(members, made_at):
    """A tar archive of (name, mode, owner, bytes or None for a folder)."""
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        for name, mode, owner, content in members:
            info = tarfile.TarInfo(name)
            info.mode, info.uid, info.gid, info.mtime = mode, owner, 0, made_at
            info.type = tarfile.DIRTYPE if content is None else tarfile.REGTYPE
            info.size = len(content or b"")
            tar.addfile(info, io.BytesIO(content or b""))
    return out.getvalue()


def layer(program, libraries, notices):
    """What the image holds. `libraries` has a file for each path."""
    files = {name: (0o644, text.encode()) for name, text in FILES.items()}
    files[OWN] = (0o644, (HERE / "image/server.properties").read_bytes())
    files["usr/bin/yakt"] = (0o755, program.read_bytes())
    files |= {name: (0o755, library.read_bytes()) for name, library in libraries.items()}
    files["usr/share/doc/yakt/copyright"] = (0o644, notices.encode())
    files |= {name: (0o644, page.read_bytes()) for name, page in manual_pages.by_path().items()}
    # The group of all files is 0, with which OpenShift runs a user of any id.
    owned = {DATA: 0o770, MOUNTED: 0o755, SECRETS: 0o750}
    folders = {str(above) for name in [*files, *owned, "tmp/x"] for above in Path(name).parents}
    members = [(name, 0o755, 0, None) for name in folders - {".", "tmp", *owned}]
    members += [("tmp", 0o1777, 0, None)]
    members += [(name, mode, USER, None) for name, mode in owned.items()]
    members += [(name, mode, 0, content) for name, (mode, content) in files.items()]
    return sorted(members)


def make(path, program, libraries, notices, name, architecture, made_at, fast):
    """Writes the image, and gives back a line for each file in it."""
    members = layer(program, libraries, notices)
    plain = archive(members, made_at)
    packed = gzip.compress(plain, 1 if fast else 9, mtime=0)
    blobs = {}

    def blob(content):
        digest = hashlib.sha256(content).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = content
        return digest

    def described(kind, content):
        return {"mediaType": kind, "digest": f"sha256:{blob(content)}", "size": len(content)}

    as_json = lambda value: json.dumps(value, indent=1).encode()
    created = datetime.fromtimestamp(made_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    config = as_json({
        "created": created,
        "architecture": architecture,
        "os": "linux",
        "config": {
            # By number: Kubernetes cannot know that a name is not root's.
            "User": str(USER),
            "ExposedPorts": {"9093/tcp": {}, "5012/tcp": {}},
            "Env": ["PATH=/usr/bin"],
            "Entrypoint": ["/usr/bin/yakt"],
            "Cmd": COMMAND,
            "Volumes": {f"/{DATA}": {}, f"/{MOUNTED}": {}, f"/{SECRETS}": {}},
            "WorkingDir": f"/{DATA}",
            "StopSignal": "SIGTERM",
            "Labels": {
                "org.opencontainers.image.title": "YAKt",
                "org.opencontainers.image.version": name.partition(":")[2],
                "org.opencontainers.image.licenses": "Apache-2.0",
            },
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(plain).hexdigest()}"]},
        "history": [{"created": created, "created_by": "scripts/package"}],
    })
    manifest = {
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": described("application/vnd.oci.image.config.v1+json", config),
        "layers": [described("application/vnd.oci.image.layer.v1.tar+gzip", packed)],
    }
    entry = described(manifest["mediaType"], as_json(manifest))
    entry["platform"] = {"architecture": architecture, "os": "linux"}
    entry["annotations"] = {
        "io.containerd.image.name": f"docker.io/library/{name}",
        "org.opencontainers.image.ref.name": name.partition(":")[2],
    }
    at = lambda described: "blobs/sha256/" + described["digest"].partition(":")[2]
    # The same for `docker load` of engines that do not read the layout.
    docker = [{"Config": at(manifest["config"]), "RepoTags": [name], "Layers": [at(manifest["layers"][0])]}]
    files = {
        "oci-layout": as_json({"imageLayoutVersion": "1.0.0"}),
        "index.json": as_json({"schemaVersion": 2, "manifests": [entry]}),
        "manifest.json": as_json(docker),
        **blobs,
    }
    folders = [(folder, 0o755, 0, None) for folder in ["blobs", "blobs/sha256"]]
    members_of_it = folders + [(name, 0o644, 0, content) for name, content in sorted(files.items())]
    path.write_bytes(archive(members_of_it, made_at))
    shown = lambda mode, owner, content, name: f"{mode:04o} {owner:>4} {len(content or b''):>9} /{name}"
    return [shown(mode, owner, content, name) for name, mode, owner, content in members]
