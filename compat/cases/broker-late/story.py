"""A snapshot is all that a broker needs to know what happened before."""

import glob
import json
import os
import re
import shutil

from harness import clients
from harness.node import open_http
from harness.progress import note, say, until
from harness.stock import ON_YAKT, StockCluster, parse_dump

# Apache makes snapshots by itself, when so many bytes have come, and drops old ones; YAKt is asked for one.
OFTEN = (
    {"yakt_history_retention_ms": 0}
    if ON_YAKT
    else {"metadata_log_max_record_bytes_between_snapshots": 200, "metadata_max_retention_ms": 1000}
)
TOPIC = 2
PROTOCOLS = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]


def snapshot(cluster):
    """The path of a snapshot that has everything up to now."""
    end = cluster.epoch_and_high_watermark()[1]
    if ON_YAKT:
        return until("YAKt makes a snapshot", lambda: asked_snapshot(cluster, end))
    found = until("the controller makes a snapshot", lambda: newest(log_of(3001), end))
    # The controller's folder is locked.
    return shutil.copy(found, cluster.folder)


def asked_snapshot(cluster, end):
    made = cluster.http_json(3001, "/v1/snapshots", b"", "POST")
    note(f"POST /v1/snapshots: {made}")
    if made["end_offset"] < end:
        return None
    path = os.path.join(cluster.folder, made["id"] + ".checkpoint")
    with open_http(cluster.http[3001], f"/v1/snapshots/{made['id']}") as answer, open(path, "wb") as file:
        shutil.copyfileobj(answer, file)
    return path


def log_of(id):
    """Where the metadata log of this node is."""
    return os.path.join(cluster.folder, str(id), "__cluster_metadata-0")


def the_log_is_cut(cluster, end):
    """Waits until the metadata log is kept only from a snapshot beyond this offset on."""
    if not ON_YAKT:
        # Apache looks once a minute.
        kept = lambda: [int(os.path.basename(path)[:20]) for path in glob.glob(os.path.join(log_of(3001), "0*.checkpoint"))]
        until("old snapshots are dropped", lambda: min(it for it in kept() if it > 0) > end and 0 not in kept())
        return
    kept = [it["end_offset"] for it in cluster.http_json(3001, "/v1/snapshots")["snapshots"]]
    assert min(kept) > end, f"YAKt keeps {kept}"


def newest(folder, least):
    """The newest snapshot of this metadata log that reaches as far; None: there is none."""
    found = sorted(glob.glob(os.path.join(folder, "0*.checkpoint")))
    if found and int(os.path.basename(found[-1])[:20]) >= least:
        return found[-1]
    return None


def began_with_snapshot(cluster, id, least):
    return newest(log_of(id), least) is not None


def knows(cluster, id):
    """What this broker alone says of the topics."""
    topics = clients.admin(cluster.broker_addresses[id]).list_topics(timeout=60).topics
    return sorted(name for name in topics if not name.startswith("__"))


def works(cluster, id, topic):
    """A topic whose only replica is on this broker."""
    clients.create_topic_on(cluster.at_brokers, topic, [id])
    at = cluster.broker_addresses[id]
    acknowledged = clients.produce(at, topic, range(100))
    read = clients.read_all(at, topic)[0]
    say(f"  it stores {acknowledged} records and gives back {len(read)}")


def read_by_tools(cluster, path):
    dump = cluster.tools(f"kafka-dump-log --cluster-metadata-decoder --files {path}")
    for pattern in ["SnapshotHeader", "KRaftVoters", "REGISTER_CONTROLLER_RECORD", "SnapshotFooter"]:
        say(f"kafka-dump-log: {pattern}: {re.search(pattern, dump) is not None}")
    say("kafka-dump-log: complaints: " + str(re.findall(r"(?i).*(?:could not|exception|invalid|corrupt).*", dump)))
    shell = f"kafka-metadata-shell --snapshot {path}"
    for what in ["", "/kept", "/kept/0"]:
        text = shell_says(cluster, f"{shell} ls /image/topics/byName{what}")
        say(re.sub(r"/\S*\.checkpoint|FOLDER/\S+", "SNAPSHOT", text).rstrip())
    return dump


def told_by_snapshot(dump):
    """Brokers by id, topics by name, finalized levels by name and voters by id, in the words of /v1."""
    brokers, topics, levels, names = {}, {}, {}, {}
    for type, it in parse_dump(dump):
        if type == "REGISTER_BROKER_RECORD":
            brokers[it["brokerId"]] = {
                "epoch": it["brokerEpoch"],
                "incarnation_id": it["incarnationId"],
                "fenced": it["fenced"],
                "in_controlled_shutdown": it.get("inControlledShutdown", False),
                "rack": it["rack"],
                "endpoints": [at | {"securityProtocol": PROTOCOLS[at["securityProtocol"]]} for at in it["endPoints"]],
                "features": {at["name"]: (at["minSupportedVersion"], at["maxSupportedVersion"]) for at in it["features"]},
                "log_dirs": it["logDirs"],
            }
        elif type == "TOPIC_RECORD":
            names[it["topicId"]] = it["name"]
            topics[it["name"]] = {"id": it["topicId"], "config": {}, "partitions": {}}
        elif type == "PARTITION_RECORD":
            topics[names[it["topicId"]]]["partitions"][it["partitionId"]] = {
                "leader": it["leader"],
                "leader_epoch": it["leaderEpoch"],
                "partition_epoch": it["partitionEpoch"],
                "replicas": it["replicas"],
                "isr": it["isr"],
                "elr": it.get("eligibleLeaderReplicas") or [],
                "last_known_elr": it.get("lastKnownElr") or [],
                "adding": it["addingReplicas"],
                "removing": it["removingReplicas"],
                "directories": it["directories"],
                "recovering": it.get("leaderRecoveryState", 0) == 1,
            }
        elif type == "CONFIG_RECORD" and it["resourceType"] == TOPIC:
            topics[it["resourceName"]]["config"][it["name"]] = it["value"]
        elif type == "FEATURE_LEVEL_RECORD":
            levels[it["name"]] = it["featureLevel"]
    record = json.loads(re.search(r"(?m) KRaftVoters (\{.*\})$", dump)[1])
    voters = {it["voterId"]: (it["voterDirectoryId"], it["endpoints"][0]) for it in record["voters"]}
    return brokers, topics, levels, voters


def told_by_http(cluster, path, key):
    return cluster.http_json(3001, f"/v1/{path}")[key]


def told_by_v1(cluster, like):
    """The same from /v1, as far as the snapshot has fields for it."""
    brokers, topics = {}, {}
    for it in told_by_http(cluster, "brokers", "brokers"):
        fields = next(iter(like[0].values()))
        brokers[it["id"]] = {key: it[key] for key in fields}
        brokers[it["id"]]["endpoints"] = [
            {"name": at["name"], "host": at["host"], "port": at["port"], "securityProtocol": at["security_protocol"]}
            for at in it["endpoints"]
        ]
        brokers[it["id"]]["features"] = {name: (at["min"], at["max"]) for name, at in it["features"].items()}
    for it in told_by_http(cluster, "topics", "topics"):
        whole = {key: told_by_http(cluster, f"topics/{it['name']}", key) for key in ("id", "config", "partitions")}
        fields = next(iter(like[1].values()))["partitions"][0]
        partitions = {at["partition"]: {key: at[key] for key in fields} for at in whole["partitions"]}
        topics[it["name"]] = whole | {"partitions": partitions}
    levels = {it["name"]: it["level"] for it in told_by_http(cluster, "cluster", "features")}
    voters = {
        it["id"]: (it["directory_id"], {key: it["endpoint"][key] for key in ("name", "host", "port")})
        for it in told_by_http(cluster, "quorum", "voters")
    }
    return brokers, topics, levels, voters


def compare(cluster, dump):
    """The snapshot, word for word, with /v1; and with what the brokers tell clients."""
    told = told_by_snapshot(dump)
    topics = told[1]
    if ON_YAKT:
        by_v1 = told_by_v1(cluster, told)
        if by_v1 != told:
            raise SystemExit(f"the snapshot says\n{told}\nand /v1\n{by_v1}")
        note("the snapshot and /v1 say the same; so many brokers, topics, features and voters: " + str([len(it) for it in told]))
    by_snapshot = {
        name: {id: (at["leader"], at["replicas"], sorted(at["isr"])) for id, at in it["partitions"].items()}
        for name, it in topics.items()
    }
    until("the brokers tell what the snapshot says", lambda: told_by_brokers(cluster) == by_snapshot)
    say(f"the brokers tell clients what the snapshot says: True, of {sorted(topics)}")
    say(f"configured for kept: {topics['kept']['config']}")


def told_by_brokers(cluster):
    """Leader, replicas and ISR of each partition of each topic."""
    told = clients.admin(cluster.at_brokers).list_topics(timeout=60).topics
    return {
        name: {id: (at.leader, list(at.replicas), sorted(at.isrs)) for id, at in it.partitions.items()}
        for name, it in told.items()
    }


def shell_says(cluster, command):
    """Kafka's shell now and then waits for ever for its own loading, or looks before it is there, with Apache's
    snapshots too. That the snapshot holds what it should is shown by the dump."""
    for _ in range(10):
        try:
            text = cluster.tools(command, seconds=30)
            found = text.splitlines()[1:]
            if found and "no such file or directory" not in text:
                return text
            note("kafka-metadata-shell looks too early")
        except TimeoutError:
            note("kafka-metadata-shell hangs")
    raise SystemExit("kafka-metadata-shell always hangs or finds nothing")


def reached(id):
    """The end of this broker's own copy of the metadata log, once it has stopped."""
    said = cluster.tools(f"kafka-dump-log --cluster-metadata-decoder --files {newest_segment(id)}")
    return max(map(int, re.findall(r"lastOffset: (\d+)", said))) + 1


def newest_segment(id):
    return sorted(glob.glob(os.path.join(log_of(id), "0*.log")))[-1]


with StockCluster("late", controllers=1, brokers=3) as cluster:
    one = {"offsets_topic_replication_factor": 1, "min_insync_replicas": 1}
    cluster.add_controllers(**OFTEN, **one)
    cluster.add_broker(1, wait=False, **one)
    cluster.add_broker(2, wait=False, **one)
    cluster.await_brokers()
    say("two brokers are up")
    clients.create_topic_on(cluster.at_brokers, "kept", [1], retention_ms="123456")
    clients.create_topic_on(cluster.at_brokers, "deleted", [1])
    clients.delete_topic(cluster.at_brokers, "deleted")
    clients.produce(cluster.at_brokers, "kept", range(100))
    cluster.brokers[2].terminate()
    end = reached(2)

    clients.create_topic_on(cluster.at_brokers, "while-away", [1])
    path = snapshot(cluster)
    compare(cluster, read_by_tools(cluster, path))
    clients.create_topic_on(cluster.at_brokers, "while-away-too", [1])
    least = int(os.path.basename(snapshot(cluster))[:20])
    the_log_is_cut(cluster, end)
    note(f"broker 2 has the log up to {end}, and now begins with a snapshot up to {least} or later")

    cluster.add_broker(3, wait=False, **one)
    cluster.brokers[2].start(wait=False)
    cluster.await_brokers()
    for id, who in [(2, "that was off while the log was cut"), (3, "with an empty directory")]:
        say(f"a broker {who} begins with the snapshot: {began_with_snapshot(cluster, id, least)}")
        say(f"  it knows {knows(cluster, id)}")
    works(cluster, 2, "on-slept")
    works(cluster, 3, "on-late")

    cluster.brokers[2].kill()
    shutil.rmtree(os.path.join(cluster.folder, "2"))
    least = int(os.path.basename(snapshot(cluster))[:20])
    cluster.add_broker(2, **one)
    say(f"a broker that lost its directory begins with the snapshot: {began_with_snapshot(cluster, 2, least)}")
    say(f"  it knows {knows(cluster, 2)}")
    works(cluster, 2, "on-wiped")
    cluster.check_brokers()
    say("no process ended by itself, no broker complained of its controller")
