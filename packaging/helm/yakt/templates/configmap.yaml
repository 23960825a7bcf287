apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "yakt.name" . }}
  labels: {{- include "yakt.labels" . | nindent 4 }}
data:
  server.properties: |
    process.roles=controller
    controller.quorum.voters={{ range $number := until (int .Values.replicas) }}{{ if $number }},{{ end }}{{ include "yakt.id" (dict "root" $ "number" $number) }}@{{ include "yakt.host" (dict "root" $ "number" $number) }}:9093{{ end }}
    controller.listener.names=CONTROLLER
    listeners=CONTROLLER://:9093
    log.dirs=/var/lib/kafka/data/yakt
    yakt.http.listeners={{ include "yakt.httpListener" . }}
    {{- if or (.Values.tls).secret (.Values.users).secret }}
    listener.security.protocol.map=CONTROLLER:{{ if (.Values.users).secret }}SASL_{{ end }}{{ if (.Values.tls).secret }}SSL{{ else }}PLAINTEXT{{ end }}
    {{- end }}
    {{- if (.Values.tls).secret }}
    ssl.keystore.type=PEM
    ssl.keystore.location=/mnt/tls
    ssl.truststore.type=PEM
    ssl.truststore.location=/mnt/tls/ca.crt
    {{- end }}
    {{- if (.Values.users).secret }}
    sasl.mechanism.controller.protocol=SCRAM-SHA-512
    listener.name.controller.sasl.enabled.mechanisms=SCRAM-SHA-512
    listener.name.controller.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="controller" password="${users:PASSWORD_0}";
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:controller{{ range .Values.users.names }};User:{{ . }}{{ end }}
    {{- end }}
    {{- range $key, $value := .Values.config }}
    {{- /* Helm has large numbers as 1e+09. A value of several lines, such as a certificate, becomes one line. */}}
    {{ $key }}={{ if kindIs "float64" $value }}{{ $value | toJson }}{{ else }}{{ $value | toString | replace "\r" "" | trimSuffix "\n" | replace "\\\n" "" | replace "\n" "\\n" }}{{ end }}
    {{- end }}
    {{- if (.Values.users).secret }}
    {{- /* The last value of a key counts, so this adds to the providers of config. */}}
    config.providers={{ with index .Values.config "config.providers" }}{{ . }},{{ end }}users
    config.providers.users.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
    {{- end }}
