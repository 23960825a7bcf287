"""Runs examples/mirror.py during a chaos run, and compares its copy with `yakt dump`."""

import json
import sys
from collections import defaultdict
from pathlib import Path
from typing import Any

from cluster import ChaosNode

from harness.node import run_yakt
from harness.process import Process

PROGRAM = Path(__file__).resolve().parents[3] / "examples/mirror.py"
CONFIG_TYPES = {2: "topic", 4: "broker", 16: "client-metrics", 32: "group"}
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
}
# Where a record has another value for "none".
NO_VALUE: dict[str, tuple[object, object]] = {"leader": (-1, None), "elr": (None, [])}

State = dict[str, Any]


class Mirror(Process):
    """The example program. It begins at the first of these nodes."""

    def __init__(self, name: str, directory: str, nodes: list[ChaosNode]) -> None:
        self.copy = Path(directory, f"{name}.json")
        command = [sys.executable, str(PROGRAM), str(self.copy), *(f"http://{node.http}" for node in nodes)]
        super().__init__(name, command, Path(directory, f"{name}.log"))

    def state(self) -> State:
        """The compared fields of its copy."""
        self.check_alive()
        state: State = {}
        for key, value in json.loads(self.copy.read_text()).items():
            kind = key.split(":")[0]
            if kind == "producer_ids":
                state["next producer id"] = max(state.get("next producer id", 0), value["next"])
            elif kind == "config":
                state[key] = value["config"]
            else:
                state[key] = {name: value[name] for name in FIELDS[kind]}
        return state


def dumped_state(node: ChaosNode) -> State:
    """The same from `yakt dump`. Raises OSError if the command fails."""
    # From a controller listener, the command goes on to the leader's first one. In a secured run that admits only nodes,
    # and in a run with host names only nodes can resolve its address.
    is_reachable = node.listener == "CONTROLLER" and node.kafka.startswith(f"{node.advertised_host}:")
    done = run_yakt("dump", node.kafka if is_reachable else f"http://{node.http}")
    if done.returncode != 0:
        raise OSError(done.stderr)
    state: State = defaultdict(dict)
    topic_names: dict[str, str] = {}
    for record in map(json.loads, done.stdout.splitlines()):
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
            case other:
                raise SystemExit(f"tests/system/chaos/mirror.py cannot compare a {other}")
        state[f"{kind}:{key}"] = {name: mirror_value(name, data.get(field)) for name, field in FIELDS[kind].items()}
    return dict(state)


def mirror_value(name: str, value: object) -> object:
    return NO_VALUE[name][1] if name in NO_VALUE and value == NO_VALUE[name][0] else value


def differences(mirror: Mirror, dumped: State) -> list[str]:
    state = mirror.state()
    keys = sorted(key for key in {*state, *dumped} if state.get(key) != dumped.get(key))
    return [f"{mirror.name} has {key} = {state.get(key)}, and yakt dump {dumped.get(key)}" for key in keys]
