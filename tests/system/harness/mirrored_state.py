"""Compares the copy that examples/mirror.py keeps with the output of `yakt dump`."""

import json
from collections import defaultdict
from pathlib import Path
from typing import Any

CONFIG_TYPES = {2: "topic", 4: "broker", 16: "client-metrics", 32: "group"}
SCRAM_MECHANISMS = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
# The fields that are compared: by kind, their names in the mirror and in Kafka's record.
FIELDS = {
    "feature": {"level": "featureLevel"},
    "broker": {
        "epoch": "brokerEpoch",
        "incarnation_id": "incarnationId",
        "fenced": "fenced",
        "in_controlled_shutdown": "inControlledShutdown",
        "rack": "rack",
    },
    "controller": {"incarnation_id": "incarnationId"},
    "topic": {"id": "topicId"},
    "partition": {
        "topic_id": "topicId",
        "leader": "leader",
        "leader_epoch": "leaderEpoch",
        "partition_epoch": "partitionEpoch",
        "replicas": "replicas",
        "isr": "isr",
        "elr": "eligibleLeaderReplicas",
        "adding": "addingReplicas",
        "removing": "removingReplicas",
    },
    "acl": {"principal": "principal", "resource_name": "resourceName", "operation": "operation"},
    "credential": {"iterations": "iterations"},
}
# Where a record has another value for "none".
NO_VALUE: dict[str, tuple[object, object]] = {"leader": (-1, None), "elr": (None, [])}

State = dict[str, Any]


def state_of_copy(copy: Path) -> State:
    """The compared fields of a mirror's file."""
    state: State = {}
    for key, value in json.loads(copy.read_text()).items():
        kind = key.split(":")[0]
        if kind == "producer_ids":
            state["next producer id"] = max(state.get("next producer id", 0), value["next"])
        elif kind == "config":
            state[key] = value["config"]
        else:
            state[key] = {name: value[name] for name in FIELDS[kind]}
    return state


def state_of_dump(dump: str) -> State:
    """The same from the output of `yakt dump`."""
    state: State = defaultdict(dict)
    topic_names: dict[str, str] = {}
    for record in map(json.loads, dump.splitlines()):
        data = record["data"]
        match record["type"]:
            case "PRODUCER_IDS_RECORD":
                state["next producer id"] = data["nextProducerId"]
                continue
            case "CONFIG_RECORD":
                state[f"config:{CONFIG_TYPES[data['resourceType']]}:{data['resourceName']}"][data["name"]] = data["value"]
                continue
            case "FEATURE_LEVEL_RECORD":
                kind, key = "feature", data["name"]
            case "REGISTER_BROKER_RECORD":
                kind, key = "broker", data["brokerId"]
            case "REGISTER_CONTROLLER_RECORD":
                kind, key = "controller", data["controllerId"]
            case "TOPIC_RECORD":
                kind, key = "topic", data["name"]
                topic_names[data["topicId"]] = data["name"]
            case "PARTITION_RECORD":
                kind, key = "partition", f"{topic_names[data['topicId']]}-{data['partitionId']}"
            case "ACCESS_CONTROL_ENTRY_RECORD":
                kind, key = "acl", data["id"]
            case "USER_SCRAM_CREDENTIAL_RECORD":
                kind, key = "credential", f"{SCRAM_MECHANISMS[data['mechanism']]}:{data['name']}"
            case other:
                raise SystemExit(f"tests/system/harness/mirrored_state.py cannot compare a {other}")
        state[f"{kind}:{key}"] = {name: mirror_value(name, data.get(field)) for name, field in FIELDS[kind].items()}
    return dict(state)


def mirror_value(name: str, value: object) -> object:
    return NO_VALUE[name][1] if name in NO_VALUE and value == NO_VALUE[name][0] else value


def differences(name: str, state: State, dumped: State) -> list[str]:
    keys = sorted(key for key in {*state, *dumped} if state.get(key) != dumped.get(key))
    return [f"{name} has {key} = {state.get(key)}, and yakt dump {dumped.get(key)}" for key in keys]
