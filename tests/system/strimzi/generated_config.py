"""What Strimzi's operator writes into the ConfigMap of a pod (KafkaBrokerConfigurationBuilder, 1.2.0)."""

from containers import CLUSTER, SPACE, host_name

CONTROLLER_PORT, CLIENT_PORT = 9090, 9092
BROKER = 0
SECRET = f"${{strimzisecrets:{SPACE}/for-brokers-alone:key}}"

# What differs from a cluster with one JBOD volume and the JMX exporter. A later value of a key replaces the earlier one.
VARIANTS = {
    "single volume, persistent or ephemeral": {
        "metadata.log.dir": "/var/lib/kafka/data/kafka-log{id}",
        "log.dirs": "/var/lib/kafka/data/kafka-log{id}",
    },
    "two JBOD volumes": {
        "metadata.log.dir": "/var/lib/kafka/data-1/kafka-log{id}",
        "log.dirs": "/var/lib/kafka/data-0/kafka-log{id},/var/lib/kafka/data-1/kafka-log{id}",
    },
    "no authorization": {"authorizer.class.name": None, "super.users": None},
    "tiered storage": {
        "remote.log.storage.system.enable": "true",
        "remote.log.metadata.manager.impl.prefix": "rlmm.config.",
        "remote.log.metadata.manager.class.name": (
            "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager"
        ),
        "remote.log.metadata.manager.listener.name": "REPLICATION-9091",
        "rlmm.config.remote.log.metadata.common.client.ssl.keystore.key": SECRET,
        "remote.log.storage.manager.class.name": "com.example.RemoteStorageManager",
        "remote.log.storage.manager.class.path": "/opt/kafka/plugins/tiered-storage/*",
        "remote.log.storage.manager.impl.prefix": "rsm.config.",
        "rsm.config.storage.secret": SECRET,
    },
    "quota plugin": {
        "client.quota.callback.class": "io.strimzi.kafka.quotas.StaticQuotaCallback",
        "client.quota.callback.static.kafka.admin.ssl.keystore.key": SECRET,
        "client.quota.callback.static.produce": "1000000",
    },
    "Strimzi's metrics reporter": {
        "metric.reporters": "io.strimzi.kafka.metrics.prometheus.ServerKafkaMetricsReporter",
        "kafka.metrics.reporters": "io.strimzi.kafka.metrics.prometheus.ServerYammerMetricsReporter",
        "prometheus.metrics.reporter.listener.enable": "true",
        "prometheus.metrics.reporter.listener": "http://:9404",
        "prometheus.metrics.reporter.allowlist": "kafka_.*",
    },
}


def pod_name(id: int) -> str:
    return f"{CLUSTER}-{'brokers' if id == BROKER else 'controllers'}-{id}"


def host(id: int) -> str:
    return host_name(pod_name(id))


def server_config(id: int, voters: list[int], changes: dict[str, str | None]) -> str:
    pod, ssl = pod_name(id), "listener.name.controlplane-9090.ssl"
    keys = {
        "node.id": id,
        "process.roles": "controller",
        "controller.listener.names": "CONTROLPLANE-9090",
        "controller.quorum.voters": ",".join(f"{voter}@{host(voter)}:{CONTROLLER_PORT}" for voter in voters),
        "metadata.log.dir": "/var/lib/kafka/data-0/kafka-log{id}",
        "log.dirs": "/var/lib/kafka/data-0/kafka-log{id}",
        f"{ssl}.keystore.certificate.chain": f"${{strimzisecrets:{SPACE}/{pod}:{pod}.crt}}",
        f"{ssl}.keystore.key": f"${{strimzisecrets:{SPACE}/{pod}:{pod}.key}}",
        f"{ssl}.keystore.type": "PEM",
        f"{ssl}.truststore.certificates": f"${{strimzisecrets:{SPACE}/{CLUSTER}-trustbundle:*.crt}}",
        f"{ssl}.truststore.type": "PEM",
        f"{ssl}.client.auth": "required",
        "listener.security.protocol.map": "CONTROLPLANE-9090:SSL",
        "listeners": f"CONTROLPLANE-9090://0.0.0.0:{CONTROLLER_PORT}",
        "advertised.listeners": f"CONTROLPLANE-9090://{host(id)}:{CONTROLLER_PORT}",
        "sasl.enabled.mechanisms": "",
        "ssl.endpoint.identification.algorithm": "HTTPS",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": f"User:CN={CLUSTER}-kafka,O=io.strimzi;User:CN=cluster-operator,O=io.strimzi;User:ANONYMOUS",
        "config.providers": "strimzienv,strimzisecrets",
        "config.providers.strimzienv.class": "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        "config.providers.strimzienv.param.allowlist.pattern": ".*",
        "config.providers.strimzisecrets.class": "io.strimzi.kafka.KubernetesSecretConfigProvider",
        "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter",
        "default.replication.factor": 1,
        "min.insync.replicas": 1,
        "offsets.topic.replication.factor": 1,
        "offsets.topic.num.partitions": 1,
    }
    if id == BROKER:
        keys |= {
            "process.roles": "broker",
            "listener.security.protocol.map": "CONTROLPLANE-9090:SSL,PLAIN-9092:PLAINTEXT",
            "listeners": f"PLAIN-9092://0.0.0.0:{CLIENT_PORT}",
            "advertised.listeners": f"PLAIN-9092://{host(id)}:{CLIENT_PORT}",
            "inter.broker.listener.name": "PLAIN-9092",
        }
    lines = [f"{key}={value}\n" for key, value in (keys | changes).items() if value is not None]
    return "".join(lines).replace("{id}", str(id))
