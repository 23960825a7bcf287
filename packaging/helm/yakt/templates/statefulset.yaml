{{- include "yakt.checkUpgrade" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- include "yakt.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "yakt.name" . }}
  replicas: {{ if .Values.stopped }}0{{ else }}{{ .Values.replicas }}{{ end }}
  # None is ready before a majority runs.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "yakt.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "yakt.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        checksum/config: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
        {{- with include "yakt.http" . }}
        prometheus.io/scrape: "true"
        prometheus.io/port: {{ (fromJson .).port | int | quote }}
        prometheus.io/scheme: {{ (fromJson .).scheme | lower }}
        prometheus.io/path: /metrics
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "yakt.pod" . | nindent 6 }}
      # Brokers that stop at the same time are served first.
      terminationGracePeriodSeconds: 30
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector:
            matchLabels: {{- include "yakt.selector" . | nindent 14 }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: {{ .Values.spread.machines }}
          labelSelector:
            matchLabels: {{- include "yakt.selector" . | nindent 14 }}
      containers:
        - name: yakt
          {{- $mounts := list (dict "name" "data" "mountPath" "/var/lib/kafka/data") }}
          {{- include "yakt.container" (dict "root" $ "number" "$(NUMBER)" "mounts" $mounts) | nindent 10 }}
          ports:
            - name: controller
              containerPort: 9093
            {{- with include "yakt.http" . }}
            - name: http
              containerPort: {{ (fromJson .).port }}
            {{- end }}
          startupProbe:
            {{- include "yakt.probe" (dict "root" $ "path" "/healthz") | nindent 12 }}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            {{- include "yakt.probe" (dict "root" $ "path" "/healthz") | nindent 12 }}
            timeoutSeconds: 5
          readinessProbe:
            {{- include "yakt.probe" (dict "root" $ "path" "/readyz") | nindent 12 }}
            # Unlike minReadySeconds, this also delays the eviction of the next pod.
            initialDelaySeconds: {{ hasKey .Values "readyDelaySeconds" | ternary .Values.readyDelaySeconds 35 }}
            periodSeconds: 5
            timeoutSeconds: 5
      volumes: {{- include "yakt.volumes" . | nindent 8 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
