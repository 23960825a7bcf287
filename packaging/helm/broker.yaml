# One broker for the release kafka-controllers in the same namespace: see docs/kubernetes.md. If the Secrets yakt-tls and
# yakt-users exist, it uses them to connect to the controllers. Its own listener has neither TLS nor logins.
apiVersion: v1
kind: Service
metadata: {name: kafka}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kafka}
  ports: [{name: clients, port: 9092}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: kafka}
spec:
  serviceName: kafka
  replicas: 1
  selector: {matchLabels: {app: kafka}}
  template:
    metadata: {labels: {app: kafka}}
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: kafka
          image: apache/kafka:4.4.0
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          env:
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: yakt-users, key: broker, optional: true}}}
            - {name: LOG_DIR, value: /tmp/logs}
            - {name: CLUSTER_ID, valueFrom: {configMapKeyRef: {name: kafka, key: clusterId}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          command:
            - sh
            - -ec
            - |
              yakt=kafka-controllers-yakt domain=$NAMESPACE.svc.cluster.local
              port=$yakt.$domain:9093
              cat >/tmp/broker.properties <<END
              process.roles=broker
              node.id=${HOSTNAME##*-}
              controller.quorum.bootstrap.servers=$yakt-0.$port,$yakt-1.$port,$yakt-2.$port
              controller.listener.names=CONTROLLER
              listeners=PLAINTEXT://:9092
              advertised.listeners=PLAINTEXT://$HOSTNAME.kafka.$domain:9092
              log.dirs=/var/lib/kafka/data/kafka
              offsets.topic.replication.factor=1
              END
              [ -z "$PASSWORD" ] || cat >>/tmp/broker.properties <<END
              listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL
              ssl.truststore.type=PEM
              ssl.truststore.location=/mnt/tls/ca.crt
              sasl.mechanism.controller.protocol=SCRAM-SHA-512
              listener.name.controller.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule \
                required username="broker" password="$PASSWORD";
              END
              /opt/kafka/bin/kafka-storage.sh format --cluster-id=$CLUSTER_ID -c /tmp/broker.properties --ignore-formatted
              exec /opt/kafka/bin/kafka-server-start.sh /tmp/broker.properties
          readinessProbe: {tcpSocket: {port: 9092}, periodSeconds: 2}
          volumeMounts: [{name: data, mountPath: /var/lib/kafka/data}, {name: tls, mountPath: /mnt/tls}]
      volumes: [{name: tls, secret: {secretName: yakt-tls, optional: true, items: [{key: ca.crt, path: ca.crt}]}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
