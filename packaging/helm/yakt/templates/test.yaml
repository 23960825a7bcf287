apiVersion: v1
kind: Pod
metadata:
  name: {{ include "yakt.name" . }}-test
  labels: {{- include "yakt.toolLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
spec: {{- include "yakt.tool" (dict "root" . "number" 0 "args" (list "status")) | nindent 2 }}
