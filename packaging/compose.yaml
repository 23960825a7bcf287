# Three YAKt controllers and one Apache Kafka broker, for a trial on one host. docs/install.md has the commands.
# tests/system/manual/check_compose.py runs these variables without containers. The file was not run under Docker.
name: yakt

x-cluster: &cluster
  CLUSTER_ID: Vk6P8j9jT_iZI0y0_b0KCA
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@c1:9093,2@c2:9093,3@c3:9093
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_LOG_DIRS: /var/lib/kafka/data

x-controller: &controller
  <<: *cluster
  KAFKA_PROCESS_ROLES: controller
  KAFKA_LISTENERS: CONTROLLER://:9093
  YAKT_HTTP_LISTENERS: http://:5012

services:
  c1:
    image: &image yakt:0.8.0
    # The image is built by scripts/package. No registry has it.
    pull_policy: never
    hostname: c1
    environment:
      <<: *controller
      KAFKA_NODE_ID: 1
    volumes: ["c1:/var/lib/kafka/data"]
    ports: ["127.0.0.1:5012:5012"]
  c2:
    image: *image
    pull_policy: never
    hostname: c2
    environment:
      <<: *controller
      KAFKA_NODE_ID: 2
    volumes: ["c2:/var/lib/kafka/data"]
  c3:
    image: *image
    pull_policy: never
    hostname: c3
    environment:
      <<: *controller
      KAFKA_NODE_ID: 3
    volumes: ["c3:/var/lib/kafka/data"]
  b1:
    image: apache/kafka:4.4.0
    hostname: b1
    # Compose then stops the broker before the controllers.
    depends_on: [c1, c2, c3]
    environment:
      <<: *cluster
      KAFKA_PROCESS_ROLES: broker
      KAFKA_NODE_ID: 101
      # Other containers connect to b1:19092, and programs on the host to localhost:9092.
      KAFKA_LISTENERS: INTERNAL://:19092,HOST://:9092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://b1:19092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      # The defaults of these keys need three brokers.
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 1
    volumes: ["b1:/var/lib/kafka/data"]
    ports: ["127.0.0.1:9092:9092"]

volumes:
  c1:
  c2:
  c3:
  b1:
