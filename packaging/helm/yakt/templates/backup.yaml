{{- if (.Values.backup).claim }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "yakt.name" . }}-backup
  labels: {{- include "yakt.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | default "0 * * * *" | quote }}
  concurrencyPolicy: Forbid
  suspend: {{ .Values.stopped | default false }}
  jobTemplate:
    spec:
      template:
        metadata:
          labels: {{- include "yakt.toolLabels" . | nindent 12 }}
        spec:
          {{- $args := list "backup" "--output" "/backups/yakt" "--keep" (include "yakt.text" (.Values.backup.keep | default 48)) }}
          {{- include "yakt.tool" (dict "root" . "number" 0 "args" $args "claims" (dict "/backups" .Values.backup.claim)) | nindent 10 }}
{{- end }}
