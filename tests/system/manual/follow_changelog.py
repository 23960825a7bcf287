"""Follows the steps of the changelog from a secured cluster of 0.7.0 to this tree, and back, one controller after the other.

The manual of 0.7.0 sets the cluster up, and CHANGELOG.md and docs/upgrade.md have all commands that change it afterwards.
These programs run meanwhile:

- a producer with acks=all;
- the mirror of 0.7.0 on c1, which has the default HTTP listener. It has no login until the changelog gives it one;
- the same mirror on m1, at the HTTPS listeners of c2 and c3. Its user has only Alter, which 0.7.0 requires;
- Prometheus on m1, with the scrape configuration and the alert rules of 0.7.0.

After each step, the cluster must create a topic and take records, both mirrors must equal `yakt dump`, and Prometheus must
scrape all controllers. In the end, all records are counted, and no alert may have fired.

Not covered: the steps of the changelog that have no command. compat/cases/broker-files runs its repair of internal topics.
"""

import argparse
import json
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import blocks
import pages
from hosts import wait_until
from programs import HERE, RECORDS, REPOSITORY
from run_examples import Examples

from harness import mirrored_state
from harness.process import Process

RELEASE = "0.8.0"
CHANGELOG = REPOSITORY / "CHANGELOG.md"
PROMETHEUS = REPOSITORY / "target/compat/prometheus"
PYTHON = REPOSITORY / "target/compat/venv/bin/python"
CONTROLLERS = ["c1", "c2", "c3"]
HOSTS = [*CONTROLLERS, "b1", "b2", "b3", "m1"]
# The host of each mirror, by its user.
MIRROR_HOSTS = {"mirror": "c1", "catalog": "m1"}
MIRROR_URLS = {"mirror": "http://127.0.0.1:5012", "catalog": "https://c2:5012 https://c3:5012"}
AS_ADMIN = "--bootstrap-server b1:9092 --command-config admin.properties"
# These describe the machine of the test, or the restarts with which it chooses a leader.
OTHER_ALERTS = "KafkaController(DiskIsSlow|LinkIsSlow|DiskIsNearlyFull|ElectionsAreFrequent)"


def changelog_commands(heading: str) -> list[blocks.Block]:
    """The blocks under this heading of the release. Those with sudo run on each controller, and the others on c1."""
    lines = CHANGELOG.read_text().splitlines()
    begin = lines.index(f"### {heading}", lines.index(f"## {RELEASE}"))
    end = next(number for number in range(begin + 1, len(lines)) if re.match("###? ", lines[number]))
    return [
        replace(it, kind="run", hosts=CONTROLLERS if it.text[0].startswith("$ sudo") else ["c1"])
        for it in blocks.read(CHANGELOG)
        if begin < it.line <= end
    ]


def with_text(block: blocks.Block, old: str, new: str) -> blocks.Block:
    return replace(block, argument=block.argument.replace(old, new), text=[it.replace(old, new) for it in block.text])


class SecuredCluster:
    """The hosts, and the programs that use the cluster."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.folder: Path = options.folder.resolve()
        self.examples = Examples(self.folder, [blocks.Block(CHANGELOG, 0, "then", HOSTS, "true", [])], options)
        self.hosts = self.examples.network.hosts
        self.old_tree = self.folder / "old-tree"
        self.old_tree.mkdir()
        archive = subprocess.check_output(["git", "-C", REPOSITORY, "archive", options.commit, "docs", "examples"])
        subprocess.run(["tar", "-xC", self.old_tree], input=archive, check=True)
        self.programs: dict[str, Process] = {}
        self.topics: list[str] = []
        self.begun = time.monotonic()

    def say(self, text: str) -> None:
        print(f"{time.monotonic() - self.begun:4.0f} s  {text}", flush=True)

    def shell(self, host: str, command: str) -> str:
        done = self.hosts[host].shell(command)
        if done.returncode:
            raise SystemExit(f"{host}: {command} exits with {done.returncode}:\n{done.stdout}")
        return done.stdout

    def run(self, *steps: blocks.Block) -> None:
        for block in steps:
            self.examples.do(block)
            if self.examples.failures:
                raise SystemExit(self.examples.failures[0])

    def run_mark(self, kind: str, rest: str) -> None:
        self.run(blocks.block(Path(__file__), 0, kind, rest, []))

    def install(self) -> None:
        """Follows secure-cluster.md and monitor.md of the old release."""
        for host in CONTROLLERS:
            self.shell(host, "prepare dpkg && dpkg --install OLD.deb")
        for block in blocks.read(self.old_tree / "docs/secure-cluster.md"):
            if block.kind == "continued from here":
                break
            self.run(with_text(block, "$SHARED/../../../..", str(self.old_tree)))
        self.run(next(it for it in blocks.read(self.old_tree / "docs/monitor.md") if it.kind == "append"))
        self.shell("c1", "sed -i /^yakt.http.listeners/d /etc/yakt/controller.properties && sh restart-controllers.sh")
        self.shell("c1", "for host in c2 c3 m1; do scp admin.properties $host:; done")
        self.shell("c1", "ssh m1 mkdir -p /etc/yakt && scp ca.crt m1:/etc/yakt && scp shop.properties m1:")
        # Python refuses the certificate of the manual's CA, which has no key usage. This one has the same key and name.
        usage = "-addext keyUsage=critical,keyCertSign"
        self.shell("c1", f"openssl req -x509 -key ca.key -subj /CN=kafka-ca {usage} -out $SHARED/ca.crt")

    def start_programs(self) -> None:
        login = "--entity-type users --entity-name catalog --add-config 'SCRAM-SHA-512=[password=catalog-secret]'"
        self.shell("c1", f"kafka-configs.sh {AS_ADMIN} --alter {login}")
        self.shell("c1", f"kafka-acls.sh {AS_ADMIN} --add --allow-principal User:catalog --operation Alter --cluster")
        self.start_mirror("mirror", has_login=False)
        self.start_mirror("catalog", has_login=True)
        self.shell("c1", f"kafka-acls.sh {AS_ADMIN} --add --allow-principal User:shop --producer --topic steady")
        self.shell("c1", f"kafka-topics.sh {AS_ADMIN} --create --topic steady --partitions 3")
        self.programs["producer"] = self.hosts["m1"].start(f"{PYTHON} -B {HERE}/steady_producer.py steady shop.properties")
        scrape = re.sub(r"controller(\d):", r"c\1:", self.shell("c1", "yakt grafana --scrape"))
        settings = "global: {scrape_interval: 2s, evaluation_interval: 2s}\nrule_files: [alerts.yml]\n"
        (self.folder / "prometheus.yml").write_text(settings + scrape)
        self.shell("c1", "yakt grafana --alerts >$SHARED/alerts.yml")
        options = "--storage.tsdb.path=/var/lib/prometheus --web.listen-address=127.0.0.1:9090 --web.enable-lifecycle"
        self.programs["Prometheus"] = self.hosts["m1"].start(f"{PROMETHEUS} --config.file=$SHARED/prometheus.yml {options}")
        self.run_mark("then", "m1: curl -fs 127.0.0.1:9090/-/ready")

    def start_mirror(self, user: str, has_login: bool) -> None:
        if user in self.programs:
            self.programs[user].stop()
            (self.folder / f"{user}.json").unlink()
        login = f"{HERE}/with_login.py {user}:{user}-secret" if has_login else ""
        program = f"{self.old_tree}/examples/mirror.py $SHARED/{user}.json {MIRROR_URLS[user]}"
        command = f"env SSL_CERT_FILE=$SHARED/ca.crt {PYTHON} -B {login} {program}"
        self.programs[user] = self.hosts[MIRROR_HOSTS[user]].start(command)

    def load_alert_rules(self) -> None:
        self.shell("c1", "yakt grafana --alerts >$SHARED/alerts.yml")
        self.shell("m1", "curl -fsS -X POST 127.0.0.1:9090/-/reload")

    def query(self, expression: str) -> list[dict[str, Any]]:
        """The series that Prometheus returns."""
        command = f"curl -fsS 127.0.0.1:9090/api/v1/query --data-urlencode query={shlex.quote(expression)}"
        series: list[dict[str, Any]] = json.loads(self.shell("m1", command))["data"]["result"]
        return series

    def metric_names(self) -> set[str]:
        return {it["metric"]["__name__"] for it in self.query('count by (__name__) ({job="kafka-controller"})')}

    def wait_for_no(self, find_faults: Callable[[], list[str]]) -> None:
        faults: list[list[str]] = []

        def has_none() -> bool:
            for program in self.programs.values():
                program.check_alive()
            faults.append(find_faults())
            return not faults[-1]

        try:
            wait_until("the faults end", has_none)
        except TimeoutError:
            raise SystemExit("\n".join(faults[-1][:10])) from None

    def dumped_state(self) -> mirrored_state.State:
        return mirrored_state.state_of_dump(self.shell("c1", "yakt dump c1:9093"))

    def mirror_faults(self) -> list[str]:
        dumped = self.dumped_state()
        faults: list[str] = []
        for user in MIRROR_HOSTS:
            copy = self.folder / f"{user}.json"
            state = mirrored_state.state_of_copy(copy) if copy.exists() else {}
            if differences := mirrored_state.differences(user, state, dumped):
                faults += [*self.programs[user].output().splitlines()[-2:], *differences]
        return faults

    def scrape_faults(self, since: float) -> list[str]:
        expressions = [
            f"count(up == 1 and timestamp(up) > {since}) == 3",
            "sum(kafka_controller_kafkacontroller_activecontrollercount) == 1",
            f'max(yakt_partitions{{state="leaderless"}}) == 0 and absent(ALERTS{{alertname!~"{OTHER_ALERTS}"}})',
        ]
        return [f"Prometheus has no result for {it}" for it in expressions if not self.query(it)]

    def check(self, step: str, old: list[str]) -> None:
        """Checks everything that must continue. `old` names the controllers that must run the old release."""
        self.topics.append(f"step-{len(self.topics)}")
        self.run_mark("write records", f"m1 {self.topics[-1]}")
        now = time.time()
        self.wait_for_no(self.mirror_faults)
        self.wait_for_no(lambda: self.scrape_faults(now))
        for host in CONTROLLERS:
            package = "OLD.deb" if host in old else "yakt_*.deb"
            running = f"/proc/{self.hosts[host].services['yakt'].pid_file.read_text()}/exe"
            self.shell(host, f"dpkg-deb --fsys-tarfile {package} | tar -xO ./usr/bin/yakt | cmp - {running}")
        leader = re.findall(r"node (\d) leads", self.shell("c1", "yakt status c1:9093 --wait 1m"))[0]
        release = "old" if f"c{leader}" in old else "new"
        self.say(f"{step}: c{leader} leads with the {release} release; the mirrors have {len(self.dumped_state())} objects")
        self.examples.passed += 1

    def check_doctor(self) -> None:
        """No transaction has begun, so the controllers need their new ACL."""
        for host in CONTROLLERS:
            findings = self.shell(host, "yakt doctor /etc/yakt/controller.properties")
            if "this node can ask a broker to create __transaction_state" not in findings:
                raise SystemExit(f"{host} cannot have the internal topics created:\n{findings}")

    def count_records(self) -> None:
        producer = self.programs.pop("producer")
        producer.check_alive()
        if producer.stop():
            raise SystemExit(producer.output())
        self.say(f"the producer: {producer.output().strip()}")
        self.shell("m1", f"{RECORDS} count steady 0 {producer.output().split()[0]}")
        for topic in self.examples.written:
            self.run_mark("count records", f"m1 {topic}")
        self.say(f"all of them were read, and so were the {sum(self.examples.written.values())} records of the other topics")

    def check_alerts(self) -> None:
        if fired := self.query(f'max_over_time(ALERTS{{alertstate="firing", alertname!~"{OTHER_ALERTS}"}}[1d])'):
            raise SystemExit(f"these alerts have fired: {[it['metric'] for it in fired]}")
        expressions = ("sum(count_over_time(up[1d]) - sum_over_time(up[1d]))", "sum(count_over_time(up[1d]))")
        failed, scrapes = (self.query(it)[0]["value"][1] for it in expressions)
        self.say(f"no alert has fired; {failed} of {scrapes} scrapes have failed, as they can during a restart")


def upgrade(cluster: SecuredCluster) -> None:
    names = cluster.metric_names()
    preparations = changelog_commands("Before you upgrade")
    cluster.run(*preparations)
    cluster.start_mirror("mirror", has_login=True)
    cluster.check("before the upgrade", old=CONTROLLERS)

    *checks, install, wait = pages.numbered_steps("upgrade.md#upgrade-the-controllers")
    cluster.run(*checks)
    old = list(CONTROLLERS)
    # The checks have made c1 the leader.
    for host in ("c2", "c3", "c1"):
        cluster.run(replace(install, hosts=[host]), replace(wait, hosts=[host]))
        old.remove(host)
        cluster.check(f"{host} is upgraded", old)
    cluster.load_alert_rules()

    # The second mirror has only Alter, so it first needs the ACLs for reading.
    reading = next(it for it in preparations[0].commands() if "DescribeConfigs" in it.text)
    cluster.shell("c1", reading.text.replace("mirror", "catalog"))
    for user in MIRROR_HOSTS:
        cluster.run(*(with_text(it, "mirror", user) for it in changelog_commands(f"After the upgrade to {RELEASE}")))
    cluster.check("the mirrors have lost Alter", old)
    cluster.check_doctor()
    if missing := names - cluster.metric_names():
        raise SystemExit(f"these metrics of the old release are missing: {sorted(missing)}")
    cluster.say(f"Prometheus has all {len(names)} metrics of the old release")


def go_back(cluster: SecuredCluster) -> None:
    for user in MIRROR_HOSTS:
        cluster.run(*(with_text(it, "mirror", user) for it in changelog_commands("Before you go back to 0.7.0")))
    # This also lets the mirrors read once more.
    cluster.check("before the way back", old=[])
    old: list[str] = []
    for block in pages.numbered_steps("upgrade.md#undo-an-upgrade"):
        if block.kind != "run in turn":
            cluster.run(block)
            continue
        for host in block.hosts:
            cluster.run(replace(block, hosts=[host]))
            old.append(host)
            cluster.check(f"{host} is back", old)
    cluster.load_alert_rules()
    cluster.check("after the way back", old=CONTROLLERS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--yakt", type=Path, required=True)
    parser.add_argument("--folder", type=Path, required=True)
    parser.add_argument("--commit", required=True, help="of the old release")
    parser.set_defaults(without_java=False, rewrite=False, verbose=False)
    if not PROMETHEUS.is_file():
        raise SystemExit(f"{PROMETHEUS} is missing: run scripts/setup --all")
    cluster = SecuredCluster(parser.parse_args())
    try:
        cluster.install()
        cluster.start_programs()
        cluster.check("the old release is installed", old=CONTROLLERS)
        upgrade(cluster)
        go_back(cluster)
        cluster.count_records()
        cluster.check_alerts()
    except (SystemExit, TimeoutError, subprocess.SubprocessError) as error:
        print(f"{error}\nThe logs are in {cluster.folder}.\n{cluster.examples.passed} passed, 1 failed")
        sys.exit(1)
    finally:
        cluster.examples.network.close()
    print(f"{cluster.examples.passed} passed, 0 failed")


if __name__ == "__main__":
    main()
