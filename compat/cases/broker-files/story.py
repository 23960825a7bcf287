"""Brokers need a login and ACLs. The cluster has no eligible leader replicas, so min.insync.replicas is only in their files."""

import os
import re
import subprocess
from pathlib import Path

from harness import clients, ports
from harness.progress import TIMEOUT_SECONDS, say, until
from harness.stock import StockCluster

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
MANUAL = Path(os.environ["COMPAT"]).parent / "docs/secure-cluster.md"


def yakt(*arguments: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([os.environ["YAKT"], *map(str, arguments)], capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)


def show_stop(cluster: StockCluster, *options: str) -> str:
    done = yakt("can-stop", 2, cluster.at_controllers, *options)
    say(f"can-stop 2 {' '.join(options)}".strip() + f", status {done.returncode}: " + done.stdout.split("\n\n")[0].strip())
    return done.stdout


def show_doctor(cluster: StockCluster) -> None:
    for line in yakt("doctor", os.path.join(cluster.folder, "3001.properties")).stdout.splitlines():
        if "topic creation" in line:
            say(" ".join(line.split()))


def topics(cluster: StockCluster) -> dict[str, dict]:
    return {it["name"]: it for it in cluster.http_json(3001, "/v1/topics")["topics"]}


def show_values(cluster: StockCluster) -> None:
    topic = topics(cluster)["orders"]
    say(f"topics: {sorted(topics(cluster))}; retention {topic['retention_ms']}, minimum {topic['min_insync_replicas']}")


def ask_controller(cluster: StockCluster) -> None:
    """kcat stays with the controller."""
    for arguments in (["-L", "-t", "odrers"], ["-G", "billing", "orders"]):
        subprocess.run(["timeout", "-s", "KILL", "4", "kcat", "-b", cluster.at_controllers, *arguments], capture_output=True, check=False)


with StockCluster("files", controllers=1, brokers=3) as cluster:
    login = cluster.write("login", {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{LOGIN} username="yakt" password="secret";',
    })
    cluster.add_controllers(release="4.0", min_insync_replicas=1, yakt_moves_client_config=login, **AUTHORIZER)
    for id, address in cluster.broker_addresses.items():
        cluster.add_broker(id, wait=False, auto_create_topics_enable="false", log_retention_hours=24, **AUTHORIZER, **{
            "listeners": f"PLAINTEXT://{address},SASL://127.0.0.1:{ports.take()}",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl.plain.sasl.jaas.config": f'{LOGIN} user_yakt="secret";',
        })
    cluster.await_brokers()
    at = cluster.broker_addresses[1]
    clients.create_topic_on(at, "orders", [1, 2, 3])

    say("## The controller's user has no ACL")
    ask_controller(cluster)
    show_values(cluster)
    show_doctor(cluster)
    log = cluster.controllers[3001].output()
    say(f"the log names the ACLs: {'needs DescribeConfigs on the cluster' in log}, {'needs Describe on the group yakt' in log}")
    show_stop(cluster, "--strict=false")
    remedy = re.search(r"kafka-configs\.sh (.*VALUE)", show_stop(cluster))[1]

    say("## The printed remedy")
    cluster.tools("kafka-configs " + remedy.replace("BROKER", at).replace("VALUE", "2"))
    show_stop(cluster)
    cluster.tools(f"kafka-configs --bootstrap-server {at} --alter --entity-type brokers --entity-default --delete-config min.insync.replicas")

    say("## The ACLs of the manual")
    for options in re.findall(r"--allow-principal User:yakt .*", MANUAL.read_text()):
        cluster.tools(f"kafka-acls --bootstrap-server {at} --add " + options.replace("'", ""))
    cluster.settle()
    show_doctor(cluster)
    # The pause between two requests for a file has grown meanwhile.
    cluster.controllers[3001].terminate()
    cluster.start_controller_processes()
    until("the controller knows the files", lambda: topics(cluster)["orders"]["retention_ms"])
    show_values(cluster)
    ask_controller(cluster)
    until("a broker creates the topic", lambda: "__consumer_offsets" in topics(cluster))
    show_values(cluster)
    show_stop(cluster)
    cluster.brokers[3].terminate()
    show_stop(cluster)
    say(f"{clients.produce(at, 'orders', range(10))} of 10 writes succeed")
