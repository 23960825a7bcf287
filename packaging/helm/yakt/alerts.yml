# Rules for Prometheus over YAKt's /metrics; docs/monitor.md has an action for each. Every controller reports the same
# cluster: hence max, not sum.
# The rules distinguish clusters by the labels job, cluster and namespace, if the targets have them. Give the controllers
# of each cluster a different value in one of the three.
groups:
  - name: yakt
    rules:
      # Nothing is measured where all controllers are down: a cluster that was seen in the last three days must have one
      # now. For a cluster that was removed on purpose, silence it for as long.
      - alert: KafkaHasNoController
        expr: |
          count by (job, cluster, namespace) (
            count_over_time(kafka_controller_kafkacontroller_activecontrollercount[3d])
          ) unless sum by (job, cluster, namespace) (
            kafka_controller_kafkacontroller_activecontrollercount
          ) >= 1
        for: 10s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no active controller, so metadata cannot change: see yakt status"
      - alert: KafkaHasSeveralControllers
        expr: sum by (job, cluster, namespace) (kafka_controller_kafkacontroller_activecontrollercount) > 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} active controllers"
      - alert: KafkaControllerIsDown
        expr: |
          up == 0 and on (job, instance) count_over_time(kafka_controller_kafkacontroller_activecontrollercount[3d])
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Controller {{ $labels.instance }} does not answer Prometheus"
      - alert: KafkaControllerIsBehind
        expr: |
          max by (job, cluster, namespace) (yakt_problems{name=~"offline_controllers|lagging_controllers"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} controllers are down or behind the leader: see yakt status"
      - alert: KafkaControllerDiskIsSlow
        expr: |
          yakt_log_sync_running_seconds > 2
            or rate(yakt_log_sync_seconds_total[5m]) / rate(yakt_log_syncs_total[5m]) > 0.25
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "A sync of the metadata log takes {{ $value | humanizeDuration }} on {{ $labels.instance }}"
      - alert: KafkaControllerLinkIsSlow
        expr: yakt_peer_round_trip_seconds > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The round trip from {{ $labels.instance }} to controller {{ $labels.peer }} takes {{ $value | humanizeDuration }}"
      - alert: KafkaControllerElectionsAreFrequent
        expr: |
          max by (job, cluster, namespace) (
            increase(kafka_controller_kafkacontroller_newactivecontrollerscount[15m])
          ) > 5
        labels: { severity: warning }
        annotations:
          summary: "The active controller of {{ $labels.job }} changes often: see yakt status"
      - alert: KafkaPartitionsHaveNoLeader
        expr: max by (job, cluster, namespace) (yakt_partitions{state="leaderless"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions can be neither read nor written"
      - alert: KafkaPartitionsLackReplicas
        expr: max by (job, cluster, namespace) (yakt_partitions{state="under_replicated"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have replicas out of sync"
      - alert: KafkaBrokerIsFenced
        expr: max by (job, cluster, namespace) (yakt_problems{name="fenced_brokers"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} brokers are fenced and do not serve clients"
      - alert: KafkaBrokerIsAtFault
        expr: |
          max by (job, cluster, namespace, broker, name) (
            yakt_broker_problems{name=~"isolated_leaders|dropped_brokers|flapping_brokers|unreachable_brokers"}
          ) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Broker {{ $labels.broker }} is among the {{ $labels.name }}: yakt status has the remedy"
      - alert: KafkaBrokerIsDemoted
        expr: max by (job, cluster, namespace) (yakt_problems{name="demoted_brokers"}) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} brokers are demoted: after the maintenance, use yakt demote ID --cancel"
      - alert: KafkaBrokerIsAhead
        expr: max by (job, cluster, namespace) (yakt_replicas_ahead) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} brokers are ahead of the controllers and cannot register: have the controllers lost their disks?"
      - alert: KafkaMovesAreBlocked
        expr: max by (job, cluster, namespace) (yakt_problems{name="blocked_moves"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Partition moves are blocked until an operator acts: see yakt moves"
      # All problems that have no alert of their own here, by the names of /v1/health.
      - alert: KafkaClusterHasProblem
        expr: |
          max by (job, cluster, namespace, name, severity) (
            yakt_problems{
              name!~"offline_partitions|under_replicated_partitions|fenced_brokers|demoted_brokers",
              name!~"no_leader|offline_controllers|lagging_controllers|old_controllers_active",
              name!~"diverged_brokers|blocked_moves|low_disk_space|expiring_certificates",
              name!~"isolated_leaders|dropped_brokers|flapping_brokers|unreachable_brokers|unclean_elections"
            }
          ) > 0
        for: 1m
        labels: { severity: "{{ $labels.severity }}" }
        annotations:
          summary: "{{ $labels.name }}: {{ $value }}, see yakt status"
      - alert: KafkaElectedUncleanly
        expr: |
          max by (job, cluster, namespace) (
            increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: Partitions are led from outside of their ISR, so records may be lost
      - alert: KafkaEarlierControllersLead
        expr: max by (job, cluster, namespace) (yakt_earlier_controllers_lead) > 0
        labels: { severity: critical }
        annotations:
          summary: "Replaced Kafka controllers are active again, and brokers may register with them: stop them"
      - alert: KafkaControllerDiskIsNearlyFull
        # As the problem low_disk_space, but for each controller.
        expr: yakt_disk_free_bytes < 1073741824 unless yakt_disk_free_bytes >= yakt_disk_size_bytes / 10
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize }}B of disk left, and stops when the disk is full"
      - alert: KafkaControllerCertificateEnds
        expr: yakt_certificate_end_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
