# All optional objects, for check.py.
clusterId: 4L6g3nShT-eMCtK--X86sw
fullnameOverride: quorum
image: { digest: "sha256:0123" }
tls: { secret: yakt-tls }
users: { secret: yakt-users }
backup: { claim: yakt-backups }
podMonitor: { enabled: true, labels: { release: prometheus } }
prometheusRule: { enabled: true }
networkPolicy: { enabled: true, brokers: [{ podSelector: { matchLabels: { app: kafka } } }] }
stopped: true
recovery: { pod: 1, from: [data-kafka-0/kafka, yakt-backups/yakt] }
podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null }
commonLabels: { team: data, app.kubernetes.io/name: other }
podLabels: { tier: control }
priorityClassName: high
serviceAccountName: yakt
affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [{ topologyKey: rack, labelSelector: {} }] } }
