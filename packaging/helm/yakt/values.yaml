# The output of `yakt random-uuid` or `kafka-storage.sh random-uuid`. Do not change it after installation.
clusterId: ""

# 1, 3 or 5. An upgrade to fewer is refused unless removedVoters lists the controllers that it ends.
replicas: 3
# The node ids that you have removed from the voters; docs/kubernetes.md has the steps.
removedVoters: []

# A new pod is not ready for this long, so a rollout or a drain waits before it stops the next one. Brokers keep the pod's
# old address for 30 s, and are fenced if it becomes the leader meanwhile.
readyDelaySeconds: 35

image:
  repository: yakt
  # The chart's appVersion by default.
  tag: ""
  # sha256:..., in place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The controllers are nodes 3000, 3001, ...: no broker may have such an id.
nodeIdPrefix: "300"

# Keys of controller.properties beyond those that this chart sets: TLS, logins, default.replication.factor, ...
config: {}

# Options of `yakt format` for an empty volume, such as --release-version 4.0.
formatArgs: ""

tls:
  # A Secret with tls.key, tls.crt and ca.crt, as cert-manager writes it. It enables TLS for port 9093 and for HTTP.
  # A renewal needs no restart.
  secret: ""

users:
  # A Secret with the password of `controller` and of each of the names, under the user's name. It enables SCRAM-SHA-512
  # and ACLs, with all of these as super users. The users are created only at the first installation.
  secret: ""
  names: [broker, admin]

backup:
  # An existing PersistentVolumeClaim, to which a CronJob writes backups. Empty: no backups.
  claim: ""
  schedule: "0 * * * *"
  keep: 48

# Objects for the Prometheus operator, with the labels by which it selects them. tlsConfig follows from tls.secret by default.
# The rules cover all clusters that a Prometheus scrapes, so one release needs them.
podMonitor: {enabled: false, labels: {}, tlsConfig: {}}
prometheusRule: {enabled: false, labels: {}}

# Admits the pods of this release, and these peers, in the syntax of a NetworkPolicy's `from`.
networkPolicy:
  enabled: false
  # To port 9093.
  brokers: []
  # To the HTTP port, for example Prometheus.
  http: []

# Ends all controllers, and keeps their volumes.
stopped: false
# Runs `yakt recover` while they are stopped. pod: the number of the pod whose volume is left; from: other copies of the
# log, each as CLAIM/FOLDER; confirm: the code of the plan.
recovery: {}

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
    # This is enough for a million partitions, also after a power loss. For more, see "Sizing" in docs/install.md.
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
affinity: {}
priorityClassName: ""
serviceAccountName: ""
podLabels: {}
# For all objects and pods.
commonLabels: {}
# The name of all objects. It cannot be changed after installation.
fullnameOverride: ""

# Where the platform assigns the ids, as OpenShift does, set these three to null.
podSecurityContext:
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
