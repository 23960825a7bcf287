{{/* The protocol of the listener CONTROLLER in these properties. A key that occurs twice has its last value. */}}
{{- define "yakt.protocol" -}}
{{- $map := regexFindAll "(?m)^ *listener.security.protocol.map=.*" . -1 | last | default "" -}}
{{ regexFind "[=, ]CONTROLLER:[A-Z_]+" (upper $map) | default ":PLAINTEXT" | splitList ":" | last }}
{{- end }}

{{/* Refuses values that would lose the installed quorum. `helm template` sees no installation, and cannot check that. */}}
{{- define "yakt.checkUpgrade" -}}
{{- $name := include "yakt.name" . -}}
{{- $new := get (include (print .Template.BasePath "/configmap.yaml") . | fromYaml).data "server.properties" -}}
{{- $ids := list -}}
{{- range until (int .Values.replicas) }}{{ $ids = append $ids (include "yakt.id" (dict "root" $ "number" .)) }}{{ end -}}
{{- $removed := list -}}
{{- range .Values.removedVoters -}}
  {{- $id := include "yakt.text" . -}}
  {{- if has $id $ids }}{{ fail (printf "removedVoters lists %s, which is one of the replicas" $id) }}{{ end -}}
  {{- $removed = append $removed $id -}}
{{- end -}}
{{- if .Release.IsUpgrade -}}
  {{- $old := dig "data" "server.properties" "" (lookup "v1" "ConfigMap" .Release.Namespace $name) -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- $labels := .spec.selector.matchLabels | default dict -}}
    {{- if and (eq (get $labels "app.kubernetes.io/name") "yakt") (eq (get $labels "app.kubernetes.io/instance") $.Release.Name) -}}
      {{- if ne .metadata.name $name }}{{ fail (printf "the name cannot change from %s: the controllers would start on empty volumes" .metadata.name) }}{{ end -}}
      {{- range .spec.template.spec.containers }}{{ range .env -}}
        {{- if and (eq .name "CLUSTER_ID") .value (ne (toString .value) $.Values.clusterId) }}{{ fail (printf "clusterId cannot change from %s" .value) }}{{ end -}}
      {{- end }}{{ end -}}
      {{- $from := include "yakt.protocol" $old -}}
      {{- $to := include "yakt.protocol" $new -}}
      {{- if and $old (ne $from $to) (gt (int .spec.replicas) 1) (not $.Values.stopped) -}}
        {{- fail (printf "the protocol of the controllers cannot change from %s to %s while they run: a new pod could not reach the others" $from $to) -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- range $number, $voter := regexFindAll "[0-9]+@" (regexFind "controller.quorum.voters=.*" $old) -1 -}}
    {{- $id := trimSuffix "@" $voter -}}
    {{- if has $id $removed -}}
      {{- /* A controller that was removed from the voters is not ready. */ -}}
      {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $number)) -}}
        {{- if and (eq .type "Ready") (eq .status "True") -}}
          {{- fail (printf "removedVoters lists %s, but its pod is ready: remove it from the voters, and wait until it is not" $id) -}}
        {{- end -}}
      {{- end -}}
    {{- else if not (has $id $ids) -}}
      {{- fail (printf "these values end controller %s, which may be a voter: keep replicas and nodeIdPrefix, or remove it from the voters and list it in removedVoters" $id) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
