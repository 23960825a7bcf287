# Many values that differ from the defaults, for check.py.
clusterId: 4L6g3nShT-eMCtK--X86sw
replicas: 5
imagePullSecrets: [{ name: registry }]
config: { yakt.history.retention.bytes: 1073741824, ssl.keystore.type: PEM }
extraVolumes: [{ name: tls, secret: { secretName: yakt-tls } }]
extraVolumeMounts: [{ name: tls, mountPath: /etc/kafka/secrets, readOnly: true }]
extraEnv: [{ name: YAKT_LOG_FORMAT, value: json }]
storage: { size: 20Gi, className: fast }
spread: { zones: DoNotSchedule, machines: DoNotSchedule }
podAnnotations: { team: data }
nodeSelector: { disk: ssd }
tolerations: [{ key: controllers, operator: Exists }]
