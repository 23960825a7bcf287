# Tests of the alerts with healthy and unhealthy clusters: promtool test rules packaging/alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: all controllers of a cluster are down
    interval: 1m
    input_series:
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="1"}
        values: "1x5 _x3000"
      - series: kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="2"}
        values: "0x5 _x3000"
      - { series: 'up{job="a", instance="1"}', values: "1x5 0x3000" }
      - { series: 'up{job="a", instance="2"}', values: "1x5 0x3000" }
      - { series: 'up{job="something else", instance="3"}', values: "0x3000" }
    alert_rule_test:
      - { alertname: KafkaHasNoController, eval_time: 4m, exp_alerts: [] }
      - alertname: KafkaHasNoController
        eval_time: 15m
        exp_alerts: &a_is_down
          - exp_labels: { severity: critical, job: a }
            exp_annotations:
              summary: "a has no active controller, so metadata cannot change: see yakt status"
      # A whole weekend long.
      - { alertname: KafkaHasNoController, eval_time: 2d, exp_alerts: *a_is_down }
      - alertname: KafkaControllerIsDown
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: "1" }
            exp_annotations: { summary: Controller 1 does not answer Prometheus }
          - exp_labels: { severity: warning, job: a, instance: "2" }
            exp_annotations: { summary: Controller 2 does not answer Prometheus }

  - name: two healthy clusters with different jobs
    interval: 1m
    input_series:
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="1"}', values: "1x80" }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="2"}', values: "0x80" }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="b", instance="3"}', values: "1x80" }
    alert_rule_test:
      - { alertname: KafkaHasNoController, eval_time: 20m, exp_alerts: [] }
      - { alertname: KafkaHasSeveralControllers, eval_time: 20m, exp_alerts: [] }
      - { alertname: KafkaControllerIsDown, eval_time: 20m, exp_alerts: [] }

  - name: two clusters in one job, told apart by a label, one of them without a leader and one with two
    interval: 1m
    input_series:
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="k", cluster="a", instance="1"}', values: "0x80" }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="k", cluster="b", instance="2"}', values: "1x80" }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="k", cluster="b", instance="3"}', values: "1x80" }
      - { series: 'yakt_partitions{state="leaderless", job="k", cluster="a", instance="1"}', values: "7x80" }
      - { series: 'yakt_partitions{state="leaderless", job="k", cluster="b", instance="2"}', values: "0x80" }
    alert_rule_test:
      - alertname: KafkaHasNoController
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: k, cluster: a }
            exp_annotations:
              summary: "k has no active controller, so metadata cannot change: see yakt status"
      - alertname: KafkaHasSeveralControllers
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: k, cluster: b }
            exp_annotations: { summary: k has 2 active controllers }
      - alertname: KafkaPartitionsHaveNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: k, cluster: a }
            exp_annotations: { summary: 7 partitions can be neither read nor written }

  - name: the controllers were started on empty disks, and brokers have newer metadata
    interval: 1m
    input_series:
      - { series: 'yakt_replicas_ahead{job="a", instance="1"}', values: "0x5 2x20" }
      - { series: 'yakt_replicas_ahead{job="a", instance="2"}', values: "0x25" }
    alert_rule_test:
      - { alertname: KafkaBrokerIsAhead, eval_time: 4m, exp_alerts: [] }
      - alertname: KafkaBrokerIsAhead
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: a }
            exp_annotations:
              summary: "2 brokers are ahead of the controllers and cannot register: have the controllers lost their disks?"

  - name: a small disk is nearly full when less than a tenth of it is free
    interval: 1m
    input_series:
      - { series: 'yakt_disk_size_bytes{job="a", instance="1"}', values: "1000000000x30" }
      - { series: 'yakt_disk_free_bytes{job="a", instance="1"}', values: "900000000x10 90000000x19" }
    alert_rule_test:
      - { alertname: KafkaControllerDiskIsNearlyFull, eval_time: 9m, exp_alerts: [] }
      - alertname: KafkaControllerDiskIsNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: "1" }
            exp_annotations: { summary: "1 has 90MB of disk left, and stops when the disk is full" }

  - name: the leader dies, and another is elected at once
    interval: 1m
    input_series:
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="1"}', values: "1x5 _x60" }
      - { series: 'kafka_controller_kafkacontroller_activecontrollercount{job="a", instance="2"}', values: "0x5 1x59" }
    alert_rule_test:
      - { alertname: KafkaHasNoController, eval_time: 7m, exp_alerts: [] }
      - { alertname: KafkaHasNoController, eval_time: 18m, exp_alerts: [] }
      - { alertname: KafkaHasSeveralControllers, eval_time: 18m, exp_alerts: [] }

  - name: a cluster with problems, some of which have an alert of their own
    interval: 1m
    input_series:
      - { series: 'yakt_problems{name="refused_brokers", severity="critical", job="a", instance="1"}', values: "2x20" }
      - { series: 'yakt_problems{name="refused_brokers", severity="critical", job="a", instance="2"}', values: "2x20" }
      - { series: 'yakt_problems{name="under_min_isr_partitions", severity="critical", job="a", instance="1"}', values: "0x20" }
      - { series: 'yakt_problems{name="fenced_brokers", severity="warning", job="a", instance="1"}', values: "1x20" }
      - { series: 'yakt_problems{name="demoted_brokers", severity="warning", job="a", instance="1"}', values: "1x20" }
      - { series: 'yakt_problems{name="offline_controllers", severity="warning", job="a", instance="1"}', values: "1x20" }
      - { series: 'yakt_problems{name="blocked_moves", severity="warning", job="a", instance="1"}', values: "1x20" }
    alert_rule_test:
      - { alertname: KafkaMovesAreBlocked, eval_time: 4m, exp_alerts: [] }
      - alertname: KafkaMovesAreBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations: { summary: "Partition moves are blocked until an operator acts: see yakt moves" }
      - alertname: KafkaClusterHasProblem
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: a, name: refused_brokers }
            exp_annotations: { summary: "refused_brokers: 2, see yakt status" }
      - alertname: KafkaControllerIsBehind
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations: { summary: "1 controllers are down or behind the leader: see yakt status" }

  - name: a slow disk, a disk that hangs, a long link, a wrong clock and frequent elections are named
    interval: 1m
    input_series:
      - { series: 'yakt_log_syncs_total{job="a", instance="1"}', values: "0+60x20" }
      - { series: 'yakt_log_sync_seconds_total{job="a", instance="1"}', values: "0+30x20" }
      - { series: 'yakt_log_syncs_total{job="a", instance="2"}', values: "0+60x20" }
      - { series: 'yakt_log_sync_seconds_total{job="a", instance="2"}', values: "0+1x20" }
      - { series: 'yakt_log_sync_running_seconds{job="a", instance="3"}', values: "0+60x20" }
      - { series: 'yakt_peer_round_trip_seconds{job="a", instance="1", peer="2"}', values: "0.3x20" }
      - { series: 'yakt_peer_round_trip_seconds{job="a", instance="1", peer="3"}', values: "0.75x20" }
      - { series: 'yakt_problems{name="wrong_clocks", severity="warning", job="a", instance="1"}', values: "1x20" }
      - { series: 'kafka_controller_kafkacontroller_newactivecontrollerscount{job="a", instance="1"}', values: "0+1x20" }
      - { series: 'kafka_controller_kafkacontroller_newactivecontrollerscount{job="b", instance="1"}', values: "1x5 4x15" }
    alert_rule_test:
      - alertname: KafkaControllerDiskIsSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: "1" }
            exp_annotations: { summary: "A sync of the metadata log takes 500ms on 1" }
          - exp_labels: { severity: warning, job: a, instance: "3" }
            exp_annotations: { summary: "A sync of the metadata log takes 10m 0s on 3" }
      - alertname: KafkaControllerLinkIsSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, instance: "1", peer: "3" }
            exp_annotations: { summary: "The round trip from 1 to controller 3 takes 750ms" }
      - alertname: KafkaClusterHasProblem
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, name: wrong_clocks }
            exp_annotations: { summary: "wrong_clocks: 1, see yakt status" }
      - alertname: KafkaControllerElectionsAreFrequent
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: a }
            exp_annotations: { summary: "The active controller of a changes often: see yakt status" }

  - name: a broker that is fenced for a moment, again and again
    interval: 1m
    input_series:
      - { series: 'yakt_problems{name="fenced_brokers", job="a", instance="1"}', values: "0 1 0 1 0 1 0 1 0 1 0" }
      - { series: 'yakt_problems{name="flapping_brokers", severity="warning", job="a", instance="1"}', values: "0x4 1x5" }
      - { series: 'yakt_broker_problems{broker="1", name="flapping_brokers", job="a", instance="1"}', values: "_x5 1x5" }
      - { series: 'yakt_broker_problems{broker="1", name="flapping_brokers", job="a", instance="2"}', values: "_x5 1x5" }
      - { series: 'yakt_broker_problems{broker="2", name="demoted_brokers", job="a", instance="1"}', values: "1x10" }
    alert_rule_test:
      - { alertname: KafkaBrokerIsAtFault, eval_time: 4m, exp_alerts: [] }
      - { alertname: KafkaClusterHasProblem, eval_time: 8m, exp_alerts: [] }
      - alertname: KafkaBrokerIsAtFault
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: warning, job: a, broker: "1", name: flapping_brokers }
            exp_annotations: { summary: "Broker 1 is among the flapping_brokers: yakt status has the remedy" }
