{{/* The name of all objects; short enough that the names of pods are names of hosts. */}}
{{- define "yakt.name" -}}
{{- if contains "yakt" .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}{{ else }}{{ printf "%s-yakt" (.Release.Name | trunc 40 | trimSuffix "-") }}{{ end }}
{{- end }}

{{- define "yakt.selector" -}}
app.kubernetes.io/name: yakt
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "yakt.labels" -}}
{{ include "yakt.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/component: controller
app.kubernetes.io/managed-by: {{ .Release.Service }}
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

{{/* The port and the scheme of the first HTTP listener that is not for the pod alone, else of such a listener for metrics and health checks, as JSON; nothing: there is none. */}}
{{- define "yakt.http" -}}
{{- $listeners := "http://:5012" -}}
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
