{{/* What the controllers' pods share with those that run a command. `helm upgrade --reuse-values` passes no defaults for
values that the installed chart lacked, so every newer value may be missing. */}}
{{- define "yakt.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with index $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- $context := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- range $key, $value := hasKey .Values "podSecurityContext" | ternary .Values.podSecurityContext (dict "runAsUser" 1000 "runAsGroup" 1000 "fsGroup" 1000) }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
securityContext: {{- toYaml $context | nindent 2 }}
{{- end }}

{{/* A container with the configuration of the controller of this number. mounts: its claims, in the syntax of volumeMounts. */}}
{{- define "yakt.container" -}}
{{- $values := .root.Values -}}
image: "{{ $values.image.repository }}{{ with $values.image.digest }}@{{ . }}{{ else }}:{{ include "yakt.text" ($values.image.tag | default $.root.Chart.AppVersion) }}{{ end }}"
imagePullPolicy: {{ $values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
env:
  - name: CLUSTER_ID
    value: {{ required "clusterId must be set: yakt random-uuid, or kafka-storage.sh random-uuid, makes one up" $values.clusterId | quote }}
  - name: NUMBER
    valueFrom:
      fieldRef:
        fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
  - name: KAFKA_NODE_ID
    value: {{ include "yakt.id" . | quote }}
  {{- $format := $values.formatArgs | default "" }}
  {{- if ($values.users).secret }}
  {{- range $index, $name := prepend ($values.users.names | default list) "controller" }}
  - name: PASSWORD_{{ $index }}
    valueFrom:
      secretKeyRef: {name: {{ quote $values.users.secret }}, key: {{ quote $name }}}
  {{- $format = printf "%s --add-scram SCRAM-SHA-512=[name=%s,password=$(PASSWORD_%d)]" $format $name $index }}
  {{- end }}
  {{- end }}
  {{- with $format }}
  - name: STORAGE_FORMAT_ARGS
    value: {{ trim . | quote }}
  {{- end }}
  {{- with $values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $values.resources }}
resources: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
volumeMounts:
  {{- with .mounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  - name: config
    mountPath: /mnt/shared/config
  {{- $hasTmp := false }}
  {{- range $values.extraVolumeMounts }}{{ if eq (clean .mountPath) "/tmp" }}{{ $hasTmp = true }}{{ end }}{{ end }}
  {{- if not $hasTmp }}
  - name: yakt-tmp
    mountPath: /tmp
  {{- end }}
  {{- if ($values.tls).secret }}
  - name: yakt-tls
    mountPath: /mnt/tls
  {{- end }}
  {{- with $values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "yakt.volumes" -}}
- name: config
  configMap:
    name: {{ include "yakt.name" . }}
- name: yakt-tmp
  emptyDir: {}
{{- with (.Values.tls).secret }}
- name: yakt-tls
  secret:
    secretName: {{ quote . }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The spec of a pod that runs `yakt` once with these args. claims: the name of a claim for each folder. */}}
{{- define "yakt.tool" -}}
{{- $mounts := list -}}
{{- $volumes := include "yakt.volumes" .root | fromYamlArray -}}
{{- range $folder, $claim := .claims -}}
  {{- $name := printf "yakt-claim-%d" (len $mounts) -}}
  {{- /* Kubernetes does not give the files of a read-only claim to fsGroup. */ -}}
  {{- $isCopy := hasPrefix "/copies/" $folder -}}
  {{- $mounts = append $mounts (dict "name" $name "mountPath" $folder "readOnly" $isCopy) -}}
  {{- $volumes = append $volumes (dict "name" $name "persistentVolumeClaim" (dict "claimName" $claim "readOnly" $isCopy)) -}}
{{- end -}}
{{ include "yakt.pod" .root }}
restartPolicy: Never
containers:
  - name: yakt
    args: {{ concat .args (list "--config" "/mnt/shared/config/server.properties") | toJson }}
    {{- include "yakt.container" (dict "root" .root "number" .number "mounts" $mounts) | nindent 4 }}
volumes: {{- toYaml $volumes | nindent 2 }}
{{- end }}
