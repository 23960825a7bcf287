{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- include "yakt.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "yakt.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: {{ .Release.Name }}
    {{- /* A rule with an empty `from` would admit everybody. */}}
    {{- with .Values.networkPolicy.brokers }}
    - ports: [{port: controller}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
    {{- with .Values.networkPolicy.http }}
    - ports: [{port: http}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
