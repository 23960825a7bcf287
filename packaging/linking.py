"""What a program needs of the system on which it runs."""

import os
import re
import subprocess
import sys
from pathlib import Path

# The package of Debian with each library that YAKt may need. libc6 has all others.
DEBIAN_PACKAGES = {"libgcc_s.so.1": "libgcc-s1"}
# glibc before 2.34 resolves no name without these modules.
NAME_MODULES = ["libnss_files.so.2", "libnss_dns.so.2"]


def readelf(option: str, program: Path) -> str:
    command = ["readelf", "--wide", option, program]
    return subprocess.check_output(command, text=True, env=os.environ | {"LC_ALL": "C"})


def interpreter(program: Path) -> str | None:
    """The path of its dynamic loader, if it is not static."""
    match = re.search(r"program interpreter: (.*)\]", readelf("--program-headers", program))
    return match[1] if match else None


def has_static_glibc(program: Path) -> bool:
    """Such a program loads the modules that the host's nsswitch.conf names, with the host's glibc, and crashes in them."""
    return interpreter(program) is None and b"/etc/nsswitch.conf" in program.read_bytes()


def needed_libraries(program: Path) -> list[str]:
    return re.findall(r"\(NEEDED\).*\[(.*)\]", readelf("--dynamic", program))


def glibc_version_needed(program: Path) -> str | None:
    versions = re.findall(r"Name: GLIBC_([\d.]+)", readelf("--version-info", program))
    return max(versions, key=lambda version: [int(part) for part in version.split(".")], default=None)


def debian_dependencies(program: Path) -> list[str]:
    version = glibc_version_needed(program)
    others = [DEBIAN_PACKAGES[name] for name in needed_libraries(program) if name in DEBIAN_PACKAGES]
    return [f"libc6 (>= {version})", *others] if version else []


def libraries(program: Path, machine: str) -> dict[str, Path]:
    """The files with which a program for this machine runs in an empty system, by their paths there."""
    loader = interpreter(program)
    if loader is None:
        return {}
    triple = f"{machine}-linux-gnu"
    compiler = "cc" if machine == os.uname().machine else f"{triple}-gcc"

    def find(name: str) -> Path | None:
        path = Path(subprocess.check_output([compiler, f"-print-file-name={name}"], text=True).strip())
        return path.parent.resolve() / name if path.is_absolute() else None

    # The image has no ld.so.cache, so the loader finds only libraries in its default folders. The host's libc is in such a
    # folder, but neither the libraries of a separately installed GCC nor those of a cross compiler are.
    libc = find("libc.so.6") if compiler == "cc" else None
    folder = libc.parent if libc else Path("/lib")
    files = {}
    for name in [Path(loader).name, *needed_libraries(program), *NAME_MODULES]:
        if path := find(name):
            is_loader = name == Path(loader).name
            files[(loader if is_loader else str(folder / name)).lstrip("/")] = path
        elif name not in NAME_MODULES:
            sys.exit(f"package: {program} needs {name}, which {compiler} does not find")
    return files
