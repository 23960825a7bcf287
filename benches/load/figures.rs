//! Defines all figures: what is measured, its unit, and YAKt's target.

/// A kind of figure.
pub(crate) struct Figure {
    /// Its name in the code.
    pub(crate) key: &'static str,
    /// What it is, for people, with its unit.
    pub(crate) description: &'static str,
    /// Digits behind the point.
    pub(crate) digits: usize,
    pub(crate) better: Better,
    /// YAKt's.
    pub(crate) target: Option<f64>,
}

/// Whether higher or lower values are better.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Better {
    Less,
    More,
    /// It describes the machine, or a mere count: no ratio.
    Neither,
}

impl Figure {
    const fn lower_is_better(key: &'static str, description: &'static str, digits: usize) -> Self {
        Self { key, description, digits, better: Better::Less, target: None }
    }

    const fn higher_is_better(key: &'static str, description: &'static str) -> Self {
        Self { better: Better::More, ..Self::lower_is_better(key, description, 0) }
    }

    const fn neutral(key: &'static str, description: &'static str, digits: usize) -> Self {
        Self { better: Better::Neither, ..Self::lower_is_better(key, description, digits) }
    }

    const fn target(self, target: f64) -> Self {
        Self { target: Some(target), ..self }
    }

    /// Whether this is good enough; true where nothing is asked.
    pub(crate) fn is_met(&self, value: f64) -> bool {
        self.target.is_none_or(|target| match self.better {
            Better::More => value >= target,
            Better::Less | Better::Neither => value <= target,
        })
    }
}

/// The figure of this key.
pub(crate) fn find(key: &str) -> &'static Figure {
    let figure = TABLE.iter().find(|figure| figure.key == key);
    figure.unwrap_or_else(|| panic!("{key} is not in the table of figures"))
}

#[rustfmt::skip]
pub(crate) static TABLE: &[Figure] = &[
    Figure::neutral("floor.p50", "The disk alone: 200 B and fdatasync, p50, ms", 3),
    Figure::neutral("floor.p99", "The same, p99, ms", 2),
    Figure::neutral("floor.rested", "The disk alone after 10 ms of rest each time, p50, ms", 3),
    Figure::neutral("floor.way", "200 B and fdatasync for a client: over TCP, through two threads and back, p50, ms", 3),
    Figure::neutral("floor.way.rested", "The same after 10 ms of rest each time, p50, ms", 3),
    Figure::neutral("floor.way.three", "The same without rest, and with two followers, of which one must have synced, p50, ms", 3),
    Figure::lower_is_better("start.answer", "From exec to the first ApiVersions, ms", 0),
    Figure::lower_is_better("start.write", "From exec to the first AllocateProducerIds, ms", 0).target(100.0),
    Figure::lower_is_better("idle.rss", "Fresh and idle: resident, MB", 1).target(20.0),
    Figure::lower_is_better("idle.cpu", "Fresh and idle: CPU, % of one core", 2),
    Figure::lower_is_better("image.1k.rss", "The image alone, 1,000,000 partitions of 3 replicas in 1,000 topics: memory, MB", 0).target(100.0),
    Figure::higher_is_better("image.1k.rate", "The same, built from decoded records: partitions per second").target(2_000_000.0),
    Figure::lower_is_better("image.1m.rss", "The image alone, 1,000,000 topics of one partition: memory, MB", 0).target(200.0),
    Figure::higher_is_better("image.1m.rate", "The same, built from decoded records: partitions per second").target(1_000_000.0),
    Figure::lower_is_better("create.1.cold", "Just started: CreateTopics, 1 in flight: p50, ms", 3),
    Figure::lower_is_better("allocate.1.cold", "Just started: AllocateProducerIds, 1 in flight: p50, ms", 3),
    Figure::neutral("load.warm_up", "Warm-up before the following rows, s", 0),
    Figure::lower_is_better("create.1.p50", "Warm: CreateTopics, 1 in flight: p50, ms", 3),
    Figure::lower_is_better("create.1.p99", "CreateTopics, 1 in flight: p99, ms", 2),
    Figure::neutral("create.1.above", "p50 above one fdatasync, ms", 3).target(0.1),
    Figure::neutral("create.1.times", "CreateTopics, 1 in flight: p50, times the baseline", 2).target(1.25),
    Figure::lower_is_better("create.1.cpu", "CreateTopics, 1 in flight: CPU time for 10,000, s", 2),
    Figure::lower_is_better("create.1.disk", "CreateTopics, 1 in flight: written to the disk for each, bytes", 0),
    Figure::higher_is_better("create.64", "CreateTopics, 64 connections: per second").target(40_000.0),
    Figure::lower_is_better("create.64.p99", "CreateTopics, 64 connections: p99, ms", 2),
    Figure::lower_is_better("create.64.cpu", "CreateTopics, 64 connections: CPU time for 10,000, s", 3),
    Figure::lower_is_better("create.64.disk", "CreateTopics, 64 connections: written to the disk for each, bytes", 0),
    Figure::higher_is_better("create.8x8", "CreateTopics, 8 connections × 8 pipelined: per second").target(40_000.0),
    Figure::lower_is_better("create.8x8.cpu", "CreateTopics, 8 connections × 8 pipelined: CPU time for 10,000, s", 3),
    Figure::lower_is_better("allocate.1.p50", "Warm: AllocateProducerIds, 1 in flight: p50, ms", 3),
    Figure::higher_is_better("allocate.64", "AllocateProducerIds, 64 connections: per second").target(30_000.0),
    Figure::lower_is_better("allocate.64.p99", "AllocateProducerIds, 64 connections: p99, ms", 2),
    Figure::lower_is_better("allocate.64.cpu", "AllocateProducerIds, 64 connections: CPU time for 10,000, s", 3),
    Figure::neutral("three.warm_up", "Three nodes: warm-up before the following rows, s", 0),
    Figure::lower_is_better("three.1.p50", "Three nodes, CreateTopics, 1 in flight: p50, ms", 3).target(0.45),
    Figure::neutral("three.1.times", "The same, times the baseline with two followers", 2).target(1.6),
    Figure::lower_is_better("three.1.p99", "Three nodes, CreateTopics, 1 in flight: p99, ms", 2),
    Figure::higher_is_better("three.64", "Three nodes, CreateTopics, 64 connections: per second"),
    Figure::lower_is_better("three.64.p99", "The same, p99, ms", 2),
    Figure::neutral("three.elections", "Elections meanwhile", 0).target(0.0),
    Figure::lower_is_better("observer.p50", "From CreateTopics sent to its record committed at an observer, p50, ms", 3),
    Figure::lower_is_better("observer.p99", "The same, p99, ms", 2),
    Figure::neutral("observer.above", "p50 above one fdatasync, ms", 3).target(0.5),
    Figure::neutral("observer.times", "p50, times the baseline after the same rest", 2).target(1.5),
    Figure::lower_is_better("observer.answer", "From its answer to the observer, p50, ms", 3),
    Figure::lower_is_better("observers.p50", "From CreateTopics sent to the last of 50 observers, p50, ms", 3),
    Figure::lower_is_better("observers.answer", "From its answer to the last of 50 observers, p50, ms", 3).target(1.0),
    Figure::lower_is_better("observers.answer.p99", "The same, p99, ms", 2),
    Figure::higher_is_better("scale.10k.rate", "10,000 partitions (1,000 a request, 4 in flight): created per second"),
    Figure::lower_is_better("scale.10k.took", "10,000 partitions: seconds until all are created", 2),
    Figure::lower_is_better("scale.10k.rss", "10,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.10k.disk", "10,000 partitions: on disk, MB", 1),
    Figure::lower_is_better("scale.10k.record", "10,000 partitions: on disk for each record, bytes", 0),
    Figure::lower_is_better("scale.10k.restart", "10,000 partitions: from exec after kill -9 to the first write, s", 3),
    Figure::lower_is_better("scale.10k.rss.again", "10,000 partitions: resident after kill -9 and restart, MB", 0),
    Figure::higher_is_better("scale.10k.create", "10,000 partitions are there: CreateTopics at 64 connections, per second"),
    Figure::lower_is_better("scale.10k.create.cpu", "The same: CPU time for 10,000, s", 3),
    Figure::higher_is_better("scale.100k.rate", "100,000 partitions: created per second").target(500_000.0),
    Figure::lower_is_better("scale.100k.took", "100,000 partitions: seconds until all are created", 2),
    Figure::lower_is_better("scale.100k.rss", "100,000 partitions: resident, MB", 0).target(60.0),
    Figure::lower_is_better("scale.100k.disk", "100,000 partitions: on disk, MB", 1),
    Figure::lower_is_better("scale.100k.record", "100,000 partitions: on disk for each record, bytes", 0),
    Figure::lower_is_better("scale.100k.restart", "100,000 partitions: from exec after kill -9 to the first write, s", 3).target(0.3),
    Figure::lower_is_better("scale.100k.rss.again", "100,000 partitions: resident after kill -9 and restart, MB", 0).target(60.0),
    Figure::higher_is_better("scale.100k.create", "100,000 partitions are there: CreateTopics at 64 connections, per second"),
    Figure::lower_is_better("scale.100k.create.cpu", "The same: CPU time for 10,000, s", 3),
    Figure::higher_is_better("scale.1m.rate", "1,000,000 partitions: created per second"),
    Figure::lower_is_better("scale.1m.took", "1,000,000 partitions: seconds until all are created", 2).target(5.0),
    Figure::lower_is_better("scale.1m.rss", "1,000,000 partitions: resident, MB", 0).target(150.0),
    Figure::lower_is_better("scale.1m.disk", "1,000,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.1m.record", "1,000,000 partitions: on disk for each record, bytes", 0),
    Figure::lower_is_better("scale.1m.restart", "1,000,000 partitions: from exec after kill -9 to the first write, s", 2).target(1.5),
    Figure::lower_is_better("scale.1m.rss.again", "1,000,000 partitions: resident after kill -9 and restart, MB", 0).target(150.0),
    Figure::higher_is_better("scale.1m.create", "1,000,000 partitions are there: CreateTopics at 64 connections, per second"),
    Figure::lower_is_better("scale.1m.create.cpu", "The same: CPU time for 10,000, s", 3),
    Figure::higher_is_better("scale.2m.rate", "2,000,000 partitions: created per second"),
    Figure::lower_is_better("scale.2m.took", "2,000,000 partitions: seconds until all are created", 2),
    Figure::lower_is_better("scale.2m.rss", "2,000,000 partitions: resident, MB", 0).target(300.0),
    Figure::lower_is_better("scale.2m.disk", "2,000,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.2m.record", "2,000,000 partitions: on disk for each record, bytes", 0),
    Figure::lower_is_better("scale.2m.restart", "2,000,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.2m.rss.again", "2,000,000 partitions: resident after kill -9 and restart, MB", 0).target(300.0),
    Figure::higher_is_better("scale.2m.create", "2,000,000 partitions are there: CreateTopics at 64 connections, per second"),
    Figure::lower_is_better("scale.2m.create.cpu", "The same: CPU time for 10,000, s", 3),
    Figure::higher_is_better("catch_up.log.10k", "A cold observer, 10,000 partitions by log, 1 MiB a fetch: MB per second"),
    Figure::higher_is_better("catch_up.log", "A cold observer, 100,000 partitions by log, 1 MiB a fetch: MB per second"),
    Figure::higher_is_better("catch_up.log.big", "The same, 8 MiB a fetch: MB per second"),
    Figure::higher_is_better("catch_up.snapshot", "A cold observer, 1,000,000 partitions by snapshot, 1 MiB a fetch: MB per second"),
    Figure::higher_is_better("catch_up.snapshot.big", "The same, 8 MiB a fetch: MB per second"),
    Figure::higher_is_better("catch_up.snapshot.2m", "A cold observer, 2,000,000 partitions by snapshot, 1 MiB a fetch: MB per second"),
    Figure::lower_is_better("history.past", "100,000 partitions: a state of the past, asked for over HTTP, ms", 0).target(300.0),
    Figure::lower_is_better("history.next", "The next one, a little later, ms", 1).target(20.0),
    Figure::lower_is_better("history.news", "From CreateTopics's answer to the change in a stream, p50, ms", 1).target(100.0),
    Figure::lower_is_better("history.news.p99", "The same, p99, ms", 1),
    Figure::lower_is_better("history.streams", "CreateTopics some 80 times a second while 500 streams report it: p50, times that without them", 2).target(1.05),
    Figure::lower_is_better("beats.10.cpu", "10 brokers send heartbeats every 2 s: CPU, % of one core", 2),
    Figure::lower_is_better("beats.10.p99", "The same: a heartbeat's answer, p99, ms", 2),
    Figure::lower_is_better("beats.100.cpu", "100 brokers send heartbeats: CPU, % of one core", 2),
    Figure::lower_is_better("beats.100.p99", "The same: a heartbeat's answer, p99, ms", 2),
    Figure::lower_is_better("beats.1k.cpu", "1,000 brokers send heartbeats: CPU, % of one core", 2).target(5.0),
    Figure::lower_is_better("beats.1k.p99", "The same: a heartbeat's answer, p99, ms", 2),
    Figure::higher_is_better("locked.64", "CreateTopics over SASL_SSL, 64 connections: per second"),
    Figure { digits: 2, ..Figure::higher_is_better("locked.64.share", "The same: share of the rate without TLS") }.target(0.8),
    Figure::lower_is_better("locked.beats.1k.cpu", "1,000 brokers send heartbeats over SASL_SSL: CPU, % of one core", 2),
    Figure::neutral("locked.beats.1k.times", "The same: times that without TLS", 2).target(2.0),
    Figure::lower_is_better("fence.1k", "A silent broker led 1,000 partitions: from its session's end to the last new leader at an observer, ms", 0),
    Figure::lower_is_better("fence.1k.others", "Longest AllocateProducerIds of another client meanwhile, ms", 1).target(20.0),
    Figure::lower_is_better("fence.10k", "A silent broker led 10,000 partitions: from its session's end to the last new leader, ms", 0).target(50.0),
    Figure::lower_is_better("fence.10k.others", "Longest AllocateProducerIds of another client meanwhile, ms", 1).target(20.0),
    Figure::lower_is_better("fence.100k", "A silent broker led 100,000 partitions: from its session's end to the last new leader, ms", 0).target(100.0),
    Figure::lower_is_better("fence.100k.others", "Longest AllocateProducerIds of another client meanwhile, ms", 1).target(20.0),
    Figure::lower_is_better("hostile.rss", "64 connections announce 99 MB each: growth, MB", 1).target(5.0),
    Figure::neutral("hostile.errors", "Requests of others that failed meanwhile", 0).target(0.0),
    Figure::neutral("hostile.answers", "Requests of others that succeeded meanwhile", 0),
    Figure::lower_is_better("crowd.idle.rss", "5,000 idle connections: growth, MB", 1),
    Figure::lower_is_better("crowd.rss", "The same and 500 hostile ones: growth, MB", 1),
    Figure::lower_is_better("crowd.arrives", "Longest AllocateProducerIds of another client while the hostile ones come, ms", 1),
    Figure::lower_is_better("crowd.p50", "AllocateProducerIds beside them, 1 in flight: p50, times that without them", 2).target(2.0),
    Figure::lower_is_better("crowd.p99", "The same, p99", 2).target(2.0),
    Figure::lower_is_better("failover.kill.p50", "Three nodes, kill -9 of the leader to the next write: p50, ms", 0),
    Figure::lower_is_better("failover.kill.p90", "Three nodes, kill -9 of the leader to the next write: p90, ms", 0).target(150.0),
    Figure::lower_is_better("failover.kill.p99", "The same, maximum, ms", 0),
    Figure::lower_is_better("failover.term.p50", "Three nodes, SIGTERM of the leader to the next write: p50, ms", 0).target(30.0),
    Figure::lower_is_better("failover.term.p90", "The same, p90, ms", 0),
    Figure::lower_is_better("crash.leader", "kill -9 of a broker to the new leader of its partition, as another broker reports it, s", 2).target(0.5),
    Figure::lower_is_better("crash.producer", "kill -9 of a broker: longest time without writes for a producer, s", 2).target(1.0),
    Figure::lower_is_better("failover.lan.p50", "Three nodes with LAN timeouts, kill -9 of the leader to the next write: p50, ms", 0),
    Figure::lower_is_better("failover.lan.p90", "Three nodes with LAN timeouts, kill -9 of the leader to the next write: p90, ms", 0).target(400.0),
    Figure::lower_is_better("failover.lan.p99", "The same, maximum, ms", 0),
    Figure::neutral("failover.lan.load", "With these timeouts, minutes of AllocateProducerIds at 64 connections", 1),
    Figure::neutral("failover.lan.elections", "Elections meanwhile", 0).target(0.0),
    Figure::lower_is_better("backup.took", "yakt backup of 1,000,000 partitions, s", 2),
    Figure::lower_is_better("backup.cpu", "The same: CPU time of the leader, s", 2),
    Figure { digits: 2, ..Figure::higher_is_better("backup.share", "CreateTopics at 64 connections beside a backup: share of the rate without it") }.target(0.9),
    Figure::lower_is_better("restore.took", "yakt restore of 1,000,000 deleted partitions, s", 2),
    Figure::lower_is_better("switch.in", "YAKt takes over 100,000 partitions from three of Apache's controllers: without a leader, s", 2).target(2.0),
    Figure::neutral("moves.create.p50", "CreateTopics during a decommission, 1 in flight: p50, times that before it", 2).target(1.2),
    Figure::neutral("moves.create.p99", "The same, p99", 2),
    Figure::neutral("moves.heartbeat.p50", "BrokerHeartbeat during a decommission, 1 in flight: p50, times that before it", 2).target(1.2),
    Figure::neutral("moves.heartbeat.p99", "The same, p99", 2),
    Figure::neutral("policy.create.1", "CreateTopics with 100 rules, 1 in flight: p50, times that without rules", 2).target(1.1),
    Figure::neutral("policy.create.64", "The same at 64 connections: time for each topic, times that without rules", 2).target(1.1),
    Figure::lower_is_better("policy.list", "The list of violations among 100,000 topics, ms", 0),
    Figure::neutral("policy.list.p50", "CreateTopics while that list is requested without a pause, 1 in flight: p50, times that without it", 2).target(1.2),
    Figure::neutral("policy.list.p99", "The same, p99", 2),
    Figure::neutral("can_stop.1", "can-stop for one of 1,000 brokers with 1,000,000 partitions, ms", 1).target(200.0),
    Figure::neutral("can_stop.333", "The same for 333 of the brokers, ms", 0).target(200.0),
    Figure::neutral("can_stop.create.p50", "CreateTopics while the latter is repeated, 1 in flight: p50, times that without it", 2).target(1.2),
    Figure::neutral("can_stop.create.p99", "The same, p99", 2),
];
