apiVersion: v2
name: yakt
description: The controllers of an Apache Kafka cluster, in the place of a KRaft controller quorum
type: application
version: 0.8.0
appVersion: "0.8.0"
# Since then a pod knows its number.
kubeVersion: ">=1.28.0-0"
