# Strimzi's Kafka image, with YAKt in pods that are controllers alone. docs/strimzi.md says how to use it.
#
#   docker build packaging/strimzi --build-context yakt=target/package \
#     --build-arg BASE=quay.io/strimzi/kafka:1.2.0-kafka-4.3.1 --tag REGISTRY/kafka:1.2.0-kafka-4.3.1-yakt
ARG BASE
FROM ${BASE}
USER root
# The operator names these files in every pod.
RUN cd /opt/kafka && for script in run liveness readiness; do mv kafka_$script.sh strimzi_kafka_$script.sh; done
COPY --chmod=0755 kafka_run.sh kafka_liveness.sh kafka_readiness.sh yakt_health.sh /opt/kafka/
COPY --from=yakt --chmod=0755 yakt /opt/yakt/yakt
# Fails if the binary needs a newer glibc than the image has.
RUN /opt/yakt/yakt --version
USER 1001
