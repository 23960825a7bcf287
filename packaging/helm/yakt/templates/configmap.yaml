apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- include "yakt.labels" . | nindent 4 }}
data:
  server.properties: |
    process.roles=controller
    controller.quorum.voters={{ range $number := until (int .Values.replicas) }}{{ if $number }},{{ end }}{{ $.Values.nodeIdPrefix }}{{ $number }}@{{ include "yakt.host" (dict "root" $ "number" $number) }}:9093{{ end }}
    controller.listener.names=CONTROLLER
    listeners=CONTROLLER://:9093
    log.dirs=/var/lib/kafka/data/yakt
    yakt.http.listeners=http://:5012
    {{- range $key, $value := .Values.config }}
    {{- /* Helm has large numbers as 1e+09. A value of several lines, such as a certificate, becomes one line. */}}
    {{ $key }}={{ if kindIs "float64" $value }}{{ $value | toJson }}{{ else }}{{ $value | toString | replace "\r" "" | trimSuffix "\n" | replace "\\\n" "" | replace "\n" "\\n" }}{{ end }}
    {{- end }}
