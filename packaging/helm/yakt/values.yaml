# The output of `yakt random-uuid` or `kafka-storage.sh random-uuid`. Do not change it after installation.
clusterId: ""

# 1, 3 or 5. Do not change it after installation.
replicas: 3

image:
  repository: yakt
  # The chart's appVersion by default.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The controllers are nodes 3000, 3001, ...: no broker may have such an id.
nodeIdPrefix: "300"

# Keys of controller.properties beyond those that this chart sets: TLS, logins, default.replication.factor, ...
config: {}

# Volumes, mounts and variables for certificates and passwords, in the syntax of a pod.
extraVolumes: []
extraVolumeMounts: []
extraEnv: []

storage:
  size: 8Gi
  # Empty: the default storage class.
  className: ""

resources:
  requests:
    cpu: 250m
    memory: 256Mi
  limits:
    memory: 1Gi

# With ScheduleAnyway, pods share a zone or a node if no other is available. With DoNotSchedule they wait.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway

# The domain of the Kubernetes cluster.
clusterDomain: cluster.local

podAnnotations: {}
nodeSelector: {}
tolerations: []
