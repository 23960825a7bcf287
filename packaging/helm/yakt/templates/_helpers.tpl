{{/* The name of all objects; short enough that the names of pods are names of hosts. */}}
{{- define "yakt.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride }}{{ else if contains "yakt" .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{ else }}{{ printf "%s-yakt" (.Release.Name | trunc 40 | trimSuffix "-") }}{{ end }}
{{- end }}

{{- define "yakt.selector" -}}
app.kubernetes.io/name: yakt
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{/* commonLabels cannot replace the chart's own. */}}
{{- define "yakt.labels" -}}
{{- $own := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/component" "controller" "app.kubernetes.io/managed-by" .Release.Service -}}
{{ merge (include "yakt.selector" . | fromYaml) $own (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{/* Where a controller is reached, by its number: this name stays when its pod gets another address. */}}
{{- define "yakt.host" -}}
{{- $name := include "yakt.name" .root -}}
{{ $name }}-{{ .number }}.{{ $name }}.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* What brokers need as controller.quorum.bootstrap.servers. */}}
{{- define "yakt.servers" -}}
{{- range $number := until (int .Values.replicas) }}{{ if $number }},{{ end }}{{ include "yakt.host" (dict "root" $ "number" $number) }}:9093{{ end }}
{{- end }}

{{/* yakt.http.listeners, unless config sets it. */}}
{{- define "yakt.httpListener" -}}
http{{ if (.Values.tls).secret }}s{{ end }}://:5012
{{- end }}

{{/* The port and the scheme of the first HTTP listener that is not for the pod alone, else of such a listener for metrics and health checks, as JSON; nothing: there is none. */}}
{{- define "yakt.http" -}}
{{- $listeners := include "yakt.httpListener" . -}}
{{- if hasKey .Values.config "yakt.http.listeners" }}{{ $listeners = toString (index .Values.config "yakt.http.listeners") }}{{ end -}}
{{- $listeners = printf "%s,%s" $listeners (index .Values.config "yakt.http.metrics.listeners" | default "") -}}
{{- $found := dict -}}
{{- range splitList "," $listeners -}}
{{- $listener := trim . | trimSuffix "/" -}}
{{- if and $listener (not $found) (not (regexMatch "://(localhost|127[.]|\\[?::1)" $listener)) -}}
{{- $found = dict "scheme" (splitList ":" $listener | first | upper) "port" (splitList ":" $listener | last | int) -}}
{{- end -}}
{{- end -}}
{{- if $found }}{{ toJson $found }}{{ end -}}
{{- end }}

{{/* What a probe asks: this path, or where there is no HTTP whether the controller listens. */}}
{{- define "yakt.probe" -}}
{{- with include "yakt.http" .root -}}
httpGet:
  path: {{ $.path }}
  port: http
  scheme: {{ (fromJson .).scheme }}
{{- else -}}
tcpSocket:
  port: controller
{{- end }}
{{- end }}

{{/* The labels of pods that run a command. The Service and the budget must not select them. */}}
{{- define "yakt.toolLabels" -}}
{{- $own := dict "app.kubernetes.io/name" "yakt-tool" "app.kubernetes.io/instance" .Release.Name -}}
{{ merge $own (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{/* A string or a number as text. Helm has large numbers as 1e+09. */}}
{{- define "yakt.text" -}}
{{ if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* A controller's node id, by its number. */}}
{{- define "yakt.id" -}}
{{ include "yakt.text" .root.Values.nodeIdPrefix }}{{ .number }}
{{- end }}
