{{- if (.Values.podMonitor).enabled }}
{{- $http := include "yakt.http" . | required "podMonitor needs an HTTP listener that other pods can reach" | fromJson }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- merge (include "yakt.labels" . | fromYaml) (.Values.podMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "yakt.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: {{ lower $http.scheme }}
      {{- if .Values.podMonitor.tlsConfig }}
      tlsConfig: {{- toYaml .Values.podMonitor.tlsConfig | nindent 8 }}
      {{- else if and (.Values.tls).secret (eq $http.scheme "HTTPS") }}
      tlsConfig:
        ca:
          secret: {name: {{ quote .Values.tls.secret }}, key: ca.crt}
        # Prometheus connects to an address. All pods have the same certificate.
        serverName: {{ include "yakt.host" (dict "root" . "number" 0) }}
      {{- end }}
{{- end }}
{{- if (.Values.prometheusRule).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- merge (include "yakt.labels" . | fromYaml) (.Values.prometheusRule.labels | default dict) | toYaml | nindent 4 }}
spec: {{- .Files.Get "alerts.yml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
