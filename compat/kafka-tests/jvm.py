"""Downloads Kafka's tests, builds the agent, and starts the JVM that runs them."""

import hashlib
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parent.parent / "target/kafka-tests"
OPENED_PACKAGES = [
    *(f"java.base/java.{name}" for name in ["io", "lang", "nio", "nio.file", "text", "time", "util"]),
    *(f"java.base/java.util.{name}" for name in ["concurrent", "regex", "stream"]),
    "java.security.jgss/sun.security.krb5",  # for MiniKdc
]


def digest(*files: Path) -> str:
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()[:12]


def libs() -> Path:
    """The folder with the jars of pom.xml."""
    folder = TARGET / f"libs-{digest(HERE / 'pom.xml')}"
    if not folder.exists():
        partial = folder.with_suffix(".part")
        goal = ["dependency:copy-dependencies", f"-DoutputDirectory={partial}"]
        # Maven prints escape sequences even without colours, and a compat case compares its standard output.
        command = ["mvn", "-B", "-q", "-Dstyle.color=never", "-f", HERE / "pom.xml", *goal]
        subprocess.run(command, check=True, stdout=sys.stderr)
        partial.rename(folder)
    return folder


def agent() -> Path:
    """The jar with the classes of java/."""
    sources = sorted((HERE / "java").glob("*.java"))
    jar = TARGET / f"agent-{digest(HERE / 'pom.xml', *sources)}.jar"
    if not jar.exists():
        classes = TARGET / "classes"
        shutil.rmtree(classes, ignore_errors=True)
        services = classes / "META-INF/services"
        services.mkdir(parents=True)
        (services / "org.junit.jupiter.api.extension.Extension").write_text("kafkatests.Main$SkipClassicGroupProtocol\n")
        options = ["-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-cp", f"{libs()}/*", "-d", str(classes)]
        subprocess.run(["javac", *options, *sources], check=True)
        (TARGET / "manifest").write_text("Premain-Class: kafkatests.Agent\n")
        subprocess.run(["jar", "cfm", jar, TARGET / "manifest", "-C", classes, "."], check=True)
    return jar


def java(*arguments: str) -> list[str]:
    # Most code runs once, so the optimizing compiler costs more than it saves.
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{agent()}:{libs()}/*", *arguments]


def published_suites() -> list[str]:
    """The classes that can start a controller."""
    return subprocess.run(java("kafkatests.ListSuites"), check=True, stdout=subprocess.PIPE, text=True).stdout.split()


def start_tests(selectors: list[str], yakt: Path | None, logs: Path, work: Path) -> subprocess.Popen[str]:
    """Starts java/Main.java. Without `yakt` the tests use Apache's controller."""
    # Tests of quotas must produce faster than the quota, and so need the optimizing compiler.
    optimize = ["-XX:TieredStopAtLevel=4"] if any("Quota" in selector for selector in selectors) else []
    command = java(
        *optimize,
        *("-Xmx2g", "-Xss4m", "-ea", f"-javaagent:{agent()}", f"-Dlogs={logs}", f"-Djava.io.tmpdir={work}"),
        f"-Dyakt={yakt}" if yakt else "-Dapache=true",
        "-Dhttp.keepAlive=false",  # The harnesses fail a test that leaves a thread.
        f"-Dlog4j2.configurationFile={HERE / 'log4j2.properties'}",
        *(f"--add-opens={package}=ALL-UNNAMED" for package in OPENED_PACKAGES),
        *("kafkatests.Main", *selectors),
    )
    # The tests bind all interfaces, and try fixed ports and invented hosts. So they get a network with only loopback.
    namespace = ["unshare", "--map-root-user", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if subprocess.run([*namespace, "true"], check=False, capture_output=True).returncode != 0:
        raise PermissionError("Kafka's tests need a network namespace: run them as root, or allow user namespaces")
    return subprocess.Popen([*namespace, *command], cwd=work, stdout=subprocess.PIPE, text=True, errors="replace")
