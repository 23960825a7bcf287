{{- with .Values.recovery }}
{{- if not (and $.Values.stopped (hasKey . "pod")) }}{{ fail "recovery needs stopped=true and recovery.pod" }}{{ end }}
{{- $name := include "yakt.name" $ }}
{{- $args := list "recover" }}
{{- $claims := dict "/var/lib/kafka/data" (printf "data-%s-%d" $name (int .pod)) }}
{{- range .from }}
{{- $claim := splitList "/" . | first }}
{{- $_ := set $claims (print "/copies/" $claim) $claim }}
{{- $args = concat $args (list "--from" (print "/copies/" .)) }}
{{- end }}
{{- with .confirm }}{{ $args = concat $args (list "--confirm" (include "yakt.text" .)) }}{{ end }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-{{ if .confirm }}recover{{ else }}plan{{ end }}
  labels: {{- include "yakt.toolLabels" $ | nindent 4 }}
spec: {{- include "yakt.tool" (dict "root" $ "number" (int .pod) "args" $args "claims" $claims) | nindent 2 }}
{{- end }}
