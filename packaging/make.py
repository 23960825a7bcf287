"""Builds the program and makes all packages of it: see scripts/package --help."""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import deb
import image
import linking

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
# Debian's and the image's name of an architecture, and what Rust calls it.
ARCHITECTURES = {"amd64": "x86_64", "arm64": "aarch64"}
# The C library that a static program holds, with the notice that it owes.
MUSL = ("musl (MIT) https://musl.libc.org", HERE / "notices/musl")
# The same for the libraries that the image of any other program holds.
SHARED_LIBRARIES = [
    ("the GNU C Library (LGPL-2.1-or-later) https://www.gnu.org/software/libc", Path("/usr/share/common-licenses/LGPL-2.1")),
    ("libgcc (GPL-3.0-or-later WITH GCC-exception-3.1) https://gcc.gnu.org", Path("/usr/share/common-licenses/GPL-3")),
]


def run(*command, **more):
    return subprocess.run([str(part) for part in command], check=True, text=True, **more)


def printed(*command):
    return run(*command, stdout=subprocess.PIPE).stdout


def build(rusts_name):
    """The program for release, and the C libraries that are in it: musl is linked statically, and glibc dynamically."""
    targets = [(f"{rusts_name}-unknown-linux-musl", [MUSL]), (f"{rusts_name}-unknown-linux-gnu", [])]
    rustc = os.environ.get("RUSTC", "rustc")
    has = lambda target: Path(printed(rustc, "--print", "target-libdir", "--target", target).strip()).is_dir()
    target, libraries = next((it for it in targets if has(it[0])), (None, None))
    if target is None:
        sys.exit(f"package: Rust cannot build for {rusts_name}: rustup target add {targets[0][0]}")
    variable = "CARGO_TARGET_" + target.upper().replace("-", "_")
    # Names of folders would make each machine's program another.
    home = os.environ.get("CARGO_HOME", str(Path.home() / ".cargo"))
    flags = f"--remap-path-prefix={ROOT}=. --remap-path-prefix={home}=cargo"
    environment = dict(os.environ)
    environment[variable + "_RUSTFLAGS"] = flags
    # mimalloc stores the time of its compilation, and the C compiler takes that time from this variable. The time of the
    # commit would not do, because Cargo keeps the library that it has compiled for an earlier commit.
    environment["SOURCE_DATE_EPOCH"] = "0"
    if rusts_name != os.uname().machine:
        environment.setdefault(variable + "_LINKER", f"{rusts_name}-linux-gnu-gcc")
    run("cargo", "build", "--profile", "dist", "--locked", "--bin", "yakt", "--target", target, cwd=ROOT, env=environment)
    return ROOT / "target" / target / "dist" / "yakt", libraries


def notices(libraries):
    """The notices that must accompany the program and these libraries."""
    text = (ROOT / "THIRD-PARTY-LICENSES").read_text()
    for name, notice in libraries:
        line = "=" * 80
        text += f"\n{line}\n{name}\n{line}\n\n{notice.read_text()}"
    return text


def make_image(path, program, libraries, architecture, fast):
    """Makes the image of a program with these static libraries. A dynamically linked one gets the libraries of this host."""
    files = linking.libraries(program, ARCHITECTURES[architecture])
    owed = notices([*libraries, *(SHARED_LIBRARIES if files else [])])
    return image.make(path, program, files, owed, f"yakt:{version()}", architecture, made_at(), fast)


def contents(package, notices, listings):
    """What is in each artefact, and under which licences."""
    lines = notices.split("=" * 80 + "\n")[1::2]
    crates = sorted({line for block in lines for line in block.splitlines() if ") http" in line})
    parts = ["YAKt (Apache-2.0)", *crates]
    text = f"{package}\n\nThe program is made of:\n" + "".join(f"  {part}\n" for part in parts)
    text += "\nThe texts stand in /usr/share/doc/yakt/copyright.\n"
    for name, files in listings:
        text += f"\n{name} holds:\n" + "".join(f"  {line}\n" for line in files)
    return text


def version():
    return tomllib.loads((ROOT / "Cargo.toml").read_text())["package"]["version"]


def made_at():
    """All files are as old as the newest commit."""
    return int(os.environ.get("SOURCE_DATE_EPOCH") or printed("git", "-C", ROOT, "log", "-1", "--format=%ct"))


def main():
    parser = argparse.ArgumentParser(prog="scripts/package")
    parser.add_argument("--arch", choices=ARCHITECTURES, default="amd64")
    parser.add_argument("--binary", type=Path)
    parser.add_argument("--revision", default="1")
    parser.add_argument("--trial", action="store_true", help="packs quickly, with little compression")
    parser.add_argument("--to", type=Path, default=ROOT / "target/package")
    asked = parser.parse_args()
    is_of = version()
    libraries = []
    program = asked.binary
    if program is None:
        program, libraries = build(ARCHITECTURES[asked.arch])
    if linking.has_static_glibc(program):
        sys.exit(f"package: {program} is linked statically with glibc, and would crash in look-ups of host names on other "
                 "hosts: leave out --binary, or build it without crt-static")
    owed = notices(libraries)
    name = f"yakt_{is_of}_{asked.arch}"
    asked.to.mkdir(parents=True, exist_ok=True)
    # Manual pages and completions are the same for all, and told by the one that this machine can run.
    speaks = program
    if ARCHITECTURES[asked.arch] != os.uname().machine:
        own = next(name for name, rusts_name in ARCHITECTURES.items() if rusts_name == os.uname().machine)
        speaks = asked.to / f"yakt_{is_of}_{own}"
        if not speaks.exists():
            sys.exit(f"package: make the packages of this machine's own architecture first (--arch {own})")
    with tempfile.TemporaryDirectory() as folder:
        alone = asked.to / name
        shutil.copyfile(program, alone)
        run("strip" if speaks == program else f"{ARCHITECTURES[asked.arch]}-linux-gnu-strip", alone)
        alone.chmod(0o755)
        package = asked.to / f"yakt_{is_of}-{asked.revision}_{asked.arch}.deb"
        tree = Path(folder) / "tree"
        deb.lay_out(tree, alone, speaks, owed)
        deb.make(tree, package, f"{is_of}-{asked.revision}", asked.arch, made_at(), asked.trial)
        container = asked.to / f"{name}.oci.tar"
        files = make_image(container, alone, libraries, asked.arch, asked.trial)
        in_package = printed("dpkg-deb", "--contents", package).splitlines()
    glibc_version = linking.glibc_version_needed(alone)
    needs = f"for glibc {glibc_version} or later" if glibc_version else "static"
    listing = asked.to / f"{name}.contents"
    listings = [(package.name, in_package), (container.name, files)]
    listing.write_text(contents(f"YAKt {is_of} for {asked.arch}, {needs}", owed, listings))
    made = [alone, package, container, listing]
    sums = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in made]
    (asked.to / f"{name}.sha256").write_text("".join(sums))
    print("".join(sums), end="")


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError as error:
        sys.exit(f"package: {error.cmd[0]} ended with status {error.returncode}")
