"""The cluster that the cases of a subject share: controller 3000, and in later stages brokers 1 and 2.

lib.sh starts this, and writes the name of each stage to its standard input. When the cluster is in that stage, it prints
one line with the variables of the cases, quoted for the shell:

    CONTROLLER  host:port of the controller listener
    BOOTSTRAP   host:port where clients begin: the broker's listener; with yakt the same as CONTROLLER
    BROKER      host:port of Apache's broker 1, where there is one
    SASL        host:port of the SASL listener of Apache's broker 2, where there is one
    HTTP        host:port of YAKt's HTTP listener
    CONFIG      the properties file of the controller
    CLUSTER_ID  the id of the cluster
"""

import os
import shlex
import shutil
import signal
import sys

from harness.cluster import free_address
from harness.stock import ON_YAKT, RUN, Server, StockCluster

CONTROLLER_ID = 3000
CONTROLLER_SETTINGS = {
    "log.dirs": f"{RUN}/controller",
    # harness.propagation waits for the next no-op record.
    "metadata.max.idle.interval.ms": 100,
    # Five minutes after the start it would elect the leaders that some case is about to elect.
    "auto.leader.rebalance.enable": "false",
    # A loaded machine delays heartbeats for seconds, and a fenced broker would not get its partitions back.
    "broker.session.timeout.ms": 30_000,
    # The case dump-log reads a snapshot of Apache's controller.
    "metadata.log.max.record.bytes.between.snapshots": None if ON_YAKT else 1000,
}
LOGIN = "org.apache.kafka.common.security"
BROKER_SETTINGS = {
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
    "listener.name.sasl.plain.sasl.jaas.config": (
        f'{LOGIN}.plain.PlainLoginModule required user_admin="admin" user_alice="alice";'
    ),
    "listener.name.sasl.scram-sha-256.sasl.jaas.config": f"{LOGIN}.scram.ScramLoginModule required;",
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
    # The cases expect Kafka's defaults, not those of StockCluster.
    **dict.fromkeys(["broker.rack", "log.initial.task.delay.ms", "log.retention.check.interval.ms"]),
}


class SubjectCluster(StockCluster):
    def __init__(self) -> None:
        super().__init__("node", controllers=1, brokers=2)
        self.controller_addresses = {CONTROLLER_ID: self.at_controllers}
        self.variables = {"CONTROLLER": self.at_controllers, "CLUSTER_ID": self.id, "BROKER": "", "SASL": ""}

    def common(self) -> dict[str, object]:
        return {
            "controller.quorum.bootstrap.servers": self.at_controllers,
            "controller.listener.names": "CONTROLLER",
            # A topic that a case looks for in vain stays missing.
            "auto.create.topics.enable": "false",
            # ACLs and tokens can be administered, and anonymous clients may do everything.
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS;User:admin",
            "delegation.token.secret.key": "secret-of-compat",
        }

    def enter_stage(self, stage: str) -> None:
        match stage:
            case "empty":
                self.add_controllers(**CONTROLLER_SETTINGS)
                # The case tools prints this path.
                config = shutil.copy(f"{self.folder}/{CONTROLLER_ID}.properties", f"{RUN}/controller.properties")
                http = self.http.get(CONTROLLER_ID, "")
                self.variables.update(BOOTSTRAP=self.at_controllers, CONFIG=config, HTTP=http)
            case "live" if os.environ["SUBJECT"] == "yakt":
                # The stub advertises YAKt's address, so that a client that follows it comes back to YAKt.
                addresses = ["--controller", self.at_controllers, "--advertise", self.at_controllers]
                command = [sys.executable, "-m", "harness.frames", "broker", "--id", "1", *addresses]
                self.brokers[1] = Server("node-1", command, "unfenced", os.environ)
                self.brokers[1].start()
            case "live":
                self.add_broker(1, log_dirs=f"{RUN}/broker", **BROKER_SETTINGS)
                self.variables.update(BOOTSTRAP=self.broker_addresses[1], BROKER=self.broker_addresses[1])
            case "pair":
                self.variables["SASL"] = free_address()
                listeners = f"PLAINTEXT://{self.broker_addresses[2]},SASL://{self.variables['SASL']}"
                self.add_broker(2, listeners=listeners, log_dirs=f"{RUN}/broker2,{RUN}/broker2-more", **BROKER_SETTINGS)
            case "stopped":
                # The controller stops first, so that its log ends with unfenced brokers.
                self.controllers[CONTROLLER_ID].terminate()
                self.kill_all()
            case _:
                raise SystemExit(f"there is no stage {stage}")


if __name__ == "__main__":
    with SubjectCluster() as cluster:
        try:
            for line in sys.stdin:
                cluster.enter_stage(line.strip())
                print(shlex.join(f"{name}={value}" for name, value in cluster.variables.items()), flush=True)
        finally:
            # A second signal must not interrupt the cleanup.
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
