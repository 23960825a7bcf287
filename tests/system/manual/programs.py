"""The programs on the hosts of the examples: yakt, Kafka's tools under the names of its releases, and the stand-ins."""

import shutil
import stat
import sys
from pathlib import Path

import stand_ins

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[2]
RECORDS = f"{REPOSITORY}/target/compat/venv/bin/python -B {HERE}/records.py"
# scripts/suites/manual extracts packages there.
DEBIAN = REPOSITORY / "target" / "manual" / "debian"
TOOLS = {
    "kafka-acls": "org.apache.kafka.tools.AclCommand",
    "kafka-cluster": "org.apache.kafka.tools.ClusterTool",
    "kafka-configs": "org.apache.kafka.tools.ConfigCommand",
    "kafka-console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "kafka-console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "kafka-consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "kafka-delegation-tokens": "org.apache.kafka.tools.DelegationTokenCommand",
    "kafka-delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "kafka-docker-wrapper": "kafka.docker.KafkaDockerWrapper",
    "kafka-features": "org.apache.kafka.tools.FeatureCommand",
    "kafka-get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "kafka-leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "kafka-log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "kafka-metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "kafka-reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "kafka-server-start": "-Xmx256m kafka.Kafka",
    "kafka-storage": "kafka.tools.StorageTool",
    "kafka-topics": "org.apache.kafka.tools.TopicCommand",
}


def install_programs(folder: Path, yakt: Path) -> str:
    """Begins the folder of a run anew, with the programs in `bin`. Returns the PATH of the hosts."""
    shutil.rmtree(folder, ignore_errors=True)
    target = REPOSITORY / "target" / "compat"
    java = (
        f"{shutil.which('java')} @{REPOSITORY}/compat/java.options -XX:SharedArchiveFile={target}/archive/kafka.jsa "
        f"-Dlog4j2.configurationFile={REPOSITORY}/compat/log4j2.properties"
    )
    place = folder / "bin"
    place.mkdir(parents=True)
    (place / "yakt").symlink_to(yakt.resolve())
    (place / "prepare").symlink_to(HERE / "prepare")
    for name, main in TOOLS.items():
        # A broker says that it has started; tools print their output alone.
        level = "info" if name == "kafka-server-start" else "error"
        write_script(
            place / f"{name}.sh",
            f"export CLASSPATH='{target}/libs/*' COMPAT_LOG_LEVEL={level}\nexec {java} {main} \"$@\"",
        )
    for name in stand_ins.COMMANDS:
        write_script(place / name, f'exec {sys.executable} -BS {HERE}/stand_ins.py {folder} {name} "$@"')
    for program in ("sbin/nginx", "bin/rsync"):
        libraries = f"$(echo {DEBIAN}/usr/lib/*-linux-gnu)"
        write_script(place / Path(program).name, f'LD_LIBRARY_PATH={libraries} exec {DEBIAN}/usr/{program} "$@"')
    write_script(place / "python3", f'exec {target}/schemathesis/bin/python "$@"')
    # The suite's binary stands for the build of cargo.
    write_script(place / "cargo", '[ "$*" = run ] && exec yakt')
    write_script(place / "kafka-server-stop.sh", "exec systemctl stop kafka")
    return f"{place}:/usr/sbin:/usr/bin:/sbin:/bin"


def write_script(file: Path, text: str) -> None:
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(file.stat().st_mode | stat.S_IXUSR)
