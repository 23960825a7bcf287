apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- include "yakt.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready must not block the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "yakt.selector" . | nindent 6 }}
