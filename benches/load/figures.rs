//! Defines all figures: what is measured, and its unit.

/// A kind of figure.
pub(crate) struct Figure {
    /// Its name in the code.
    pub(crate) key: &'static str,
    /// Its name in tables, with its unit.
    pub(crate) description: &'static str,
    /// Digits after the point.
    pub(crate) decimal_digit_count: usize,
    pub(crate) better_direction: Better,
}

/// Whether higher or lower values are better.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Better {
    Less,
    More,
    /// The figure describes the machine, or is a count. It has no ratio.
    Neither,
}

impl Figure {
    const fn lower_is_better(
        key: &'static str,
        description: &'static str,
        decimal_digit_count: usize,
    ) -> Self {
        Self { key, description, decimal_digit_count, better_direction: Better::Less }
    }

    const fn higher_is_better(
        key: &'static str,
        description: &'static str,
        decimal_digit_count: usize,
    ) -> Self {
        Self { key, description, decimal_digit_count, better_direction: Better::More }
    }

    const fn without_preference(
        key: &'static str,
        description: &'static str,
        decimal_digit_count: usize,
    ) -> Self {
        Self { key, description, decimal_digit_count, better_direction: Better::Neither }
    }
}

/// The figure of this key.
pub(crate) fn find_figure(key: &str) -> &'static Figure {
    let figure = TABLE.iter().find(|figure| figure.key == key);
    figure.unwrap_or_else(|| panic!("{key} is not in the table of figures"))
}

#[rustfmt::skip]
pub(crate) static TABLE: &[Figure] = &[
    Figure::lower_is_better("start.answer", "From exec to the first ApiVersions, ms", 0),
    Figure::lower_is_better("start.write", "From exec to the first AllocateProducerIds, ms", 0),
    Figure::lower_is_better("create.1.cold", "CreateTopics, just started, 1 in flight: p50, ms", 2),
    Figure::lower_is_better("idle.rss", "Fresh and idle: resident, MB", 1),
    Figure::lower_is_better("idle.cpu", "Fresh and idle: CPU, % of one core", 1),
    Figure::without_preference("floor.p50", "The disk alone, 200 B and fdatasync: p50, ms", 2),
    Figure::without_preference("floor.p99", "The disk alone, 200 B and fdatasync: p99, ms", 2),
    Figure::without_preference("floor.way", "Baseline of a write, 200 B over TCP and fdatasync in another thread: p50, ms", 2),
    Figure::without_preference("load.warm_up", "Warm-up of one node, s", 0),
    Figure::lower_is_better("create.1.p50", "CreateTopics, warm, 1 in flight: p50, ms", 2),
    Figure::lower_is_better("create.1.p99", "CreateTopics, warm, 1 in flight: p99, ms", 2),
    Figure::lower_is_better("create.1.cpu", "CreateTopics, warm, 1 in flight: CPU time for 10,000, s", 2),
    Figure::lower_is_better("create.1.disk", "CreateTopics, warm, 1 in flight: written to the disk for each, bytes", 0),
    Figure::higher_is_better("create.64", "CreateTopics, warm, 64 connections: per second", 0),
    Figure::lower_is_better("create.64.p99", "CreateTopics, warm, 64 connections: p99, ms", 1),
    Figure::lower_is_better("create.64.cpu", "CreateTopics, warm, 64 connections: CPU time for 10,000, s", 2),
    Figure::lower_is_better("create.64.disk", "CreateTopics, warm, 64 connections: written to the disk for each, bytes", 0),
    Figure::higher_is_better("create.8x8", "CreateTopics, warm, 8 connections with 8 in flight each: per second", 0),
    Figure::lower_is_better("allocate.1.p50", "AllocateProducerIds, warm, 1 in flight: p50, ms", 2),
    Figure::higher_is_better("allocate.64", "AllocateProducerIds, warm, 64 connections: per second", 0),
    Figure::lower_is_better("allocate.64.p99", "AllocateProducerIds, warm, 64 connections: p99, ms", 1),
    Figure::lower_is_better("allocate.64.cpu", "AllocateProducerIds, warm, 64 connections: CPU time for 10,000, s", 2),
    Figure::without_preference("floor.way.three", "Baseline of a write with two followers, of which one must have synced: p50, ms", 2),
    Figure::without_preference("three.warm_up", "Warm-up of three nodes, s", 0),
    Figure::lower_is_better("three.1.p50", "Three nodes, CreateTopics, warm, 1 in flight: p50, ms", 2),
    Figure::lower_is_better("three.1.p99", "Three nodes, CreateTopics, warm, 1 in flight: p99, ms", 2),
    Figure::higher_is_better("three.64", "Three nodes, CreateTopics, warm, 64 connections: per second", 0),
    Figure::lower_is_better("three.64.p99", "Three nodes, CreateTopics, warm, 64 connections: p99, ms", 1),
    Figure::without_preference("three.elections", "Three nodes: elections under that load", 0),
    Figure::lower_is_better("observer.p50", "From CreateTopics to its committed record at an observer: p50, ms", 2),
    Figure::lower_is_better("observer.p99", "From CreateTopics to its committed record at an observer: p99, ms", 2),
    Figure::lower_is_better("observers.p50", "From CreateTopics to the last of 50 observers: p50, ms", 2),
    Figure::lower_is_better("observers.p99", "From CreateTopics to the last of 50 observers: p99, ms", 2),
    Figure::lower_is_better("scale.10k.took", "10,000 partitions: time to create them, s", 2),
    Figure::lower_is_better("scale.10k.rss", "10,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.10k.disk", "10,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.10k.restart", "10,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.10k.rss.again", "10,000 partitions: resident after that restart, MB", 0),
    Figure::higher_is_better("scale.10k.create", "10,000 partitions: CreateTopics at 64 connections, per second", 0),
    Figure::lower_is_better("scale.100k.took", "100,000 partitions: time to create them, s", 2),
    Figure::lower_is_better("scale.100k.rss", "100,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.100k.disk", "100,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.100k.restart", "100,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.100k.rss.again", "100,000 partitions: resident after that restart, MB", 0),
    Figure::higher_is_better("scale.100k.create", "100,000 partitions: CreateTopics at 64 connections, per second", 0),
    Figure::lower_is_better("scale.1m.took", "1,000,000 partitions: time to create them, s", 2),
    Figure::lower_is_better("scale.1m.rss", "1,000,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.1m.disk", "1,000,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.1m.restart", "1,000,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.1m.rss.again", "1,000,000 partitions: resident after that restart, MB", 0),
    Figure::higher_is_better("scale.1m.create", "1,000,000 partitions: CreateTopics at 64 connections, per second", 0),
    Figure::lower_is_better("scale.2m.took", "2,000,000 partitions: time to create them, s", 2),
    Figure::lower_is_better("scale.2m.rss", "2,000,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.2m.disk", "2,000,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.2m.restart", "2,000,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.2m.rss.again", "2,000,000 partitions: resident after that restart, MB", 0),
    Figure::higher_is_better("scale.2m.create", "2,000,000 partitions: CreateTopics at 64 connections, per second", 0),
    Figure::lower_is_better("scale.10m.took", "10,000,000 partitions: time to create them, s", 2),
    Figure::lower_is_better("scale.10m.rss", "10,000,000 partitions: resident, MB", 0),
    Figure::lower_is_better("scale.10m.disk", "10,000,000 partitions: on disk, MB", 0),
    Figure::lower_is_better("scale.10m.restart", "10,000,000 partitions: from exec after kill -9 to the first write, s", 2),
    Figure::lower_is_better("scale.10m.rss.again", "10,000,000 partitions: resident after that restart, MB", 0),
    Figure::higher_is_better("scale.10m.create", "10,000,000 partitions: CreateTopics at 64 connections, per second", 0),
    Figure::higher_is_better("catch_up.log", "100,000 partitions: a new broker reads the log, 1 MiB a fetch, MB per second", 0),
    Figure::higher_is_better("catch_up.log.big", "100,000 partitions: a new broker reads the log, 8 MiB a fetch, MB per second", 0),
    Figure::higher_is_better("catch_up.snapshot", "1,000,000 partitions: a new broker reads the snapshot, 1 MiB a fetch, MB per second", 0),
    Figure::higher_is_better("catch_up.snapshot.big", "1,000,000 partitions: a new broker reads the snapshot, 8 MiB a fetch, MB per second", 0),
    Figure::lower_is_better("past.one", "1,000,000 partitions: a state in the middle of the history, ms", 0),
    Figure::lower_is_better("past.one.rss", "1,000,000 partitions: peak growth of memory for that state, MB", 0),
    Figure::lower_is_better("past.several", "1,000,000 partitions: 8 more past states at once, until the last response, ms", 0),
    Figure::lower_is_better("past.several.rss", "1,000,000 partitions: peak growth of memory with 8 past states at once, MB", 0),
    Figure::without_preference("past.several.refused", "1,000,000 partitions: refused requests among those 8", 0),
    Figure::lower_is_better("deltas.small.page", "100,000 partitions: a page of 5,000 changes of `/v1/deltas`, p50, ms", 1),
    Figure::lower_is_better("deltas.small.all", "100,000 partitions: all pages of `/v1/deltas` from offset 0, s", 2),
    Figure::lower_is_better("deltas.large.page", "1,000,000 partitions: a page of 5,000 changes of `/v1/deltas`, p50, ms", 1),
    Figure::lower_is_better("deltas.large.all", "1,000,000 partitions: all pages of `/v1/deltas` from offset 0, s", 2),
    Figure::without_preference("reads.count", "Measured routes, APIs and commands that read", 0),
    Figure::without_preference("reads.slow", "1,000,000 partitions: reads among them that take more than 100 ms", 0),
    Figure::lower_is_better("reads.write.max", "1,000,000 partitions: longest write beside any one route, API or command, ms", 1),
    Figure::lower_is_better("metadata.0.create", "1,000,000 partitions: longest CreateTopics while no client requests all Metadata, ms", 1),
    Figure::lower_is_better("metadata.0.heartbeat", "1,000,000 partitions: longest heartbeat while no client requests all Metadata, ms", 1),
    Figure::lower_is_better("metadata.1.create", "1,000,000 partitions: longest CreateTopics while 1 client requests all Metadata, ms", 1),
    Figure::lower_is_better("metadata.1.heartbeat", "1,000,000 partitions: longest heartbeat while 1 client requests all Metadata, ms", 1),
    Figure::higher_is_better("metadata.1.rate", "1,000,000 partitions: responses per second while 1 client requests all Metadata", 1),
    Figure::lower_is_better("metadata.1.max", "1,000,000 partitions: slowest response while 1 client requests all Metadata, ms", 0),
    Figure::lower_is_better("metadata.8.create", "1,000,000 partitions: longest CreateTopics while 8 clients request all Metadata, ms", 1),
    Figure::lower_is_better("metadata.8.heartbeat", "1,000,000 partitions: longest heartbeat while 8 clients request all Metadata, ms", 1),
    Figure::higher_is_better("metadata.8.rate", "1,000,000 partitions: responses per second while 8 clients request all Metadata", 1),
    Figure::lower_is_better("metadata.8.max", "1,000,000 partitions: slowest response while 8 clients request all Metadata, ms", 0),
    Figure::lower_is_better("polls.none.write.p50", "CreateTopics 200 times a second without polls: p50, ms", 2),
    Figure::lower_is_better("polls.none.write.p99", "CreateTopics 200 times a second without polls: p99, ms", 2),
    Figure::lower_is_better("polls.deltas.p50", "1,000 waiting polls of `/v1/deltas`: from a change to the response, p50, ms", 0),
    Figure::lower_is_better("polls.deltas.p99", "1,000 waiting polls of `/v1/deltas`: from a change to the response, p99, ms", 0),
    Figure::without_preference("polls.deltas.count", "1,000 waiting polls of `/v1/deltas`: responses with changes", 0),
    Figure::lower_is_better("polls.deltas.write.p50", "1,000 waiting polls of `/v1/deltas`: CreateTopics beside them, p50, ms", 2),
    Figure::lower_is_better("polls.deltas.write.p99", "1,000 waiting polls of `/v1/deltas`: CreateTopics beside them, p99, ms", 2),
    Figure::lower_is_better("polls.broker_mgmt.p50", "1,000 clients that poll `broker_mgmt` every second: from a change to the response, p50, ms", 0),
    Figure::lower_is_better("polls.broker_mgmt.p99", "1,000 clients that poll `broker_mgmt` every second: from a change to the response, p99, ms", 0),
    Figure::without_preference("polls.broker_mgmt.count", "1,000 clients that poll `broker_mgmt` every second: responses with changes", 0),
    Figure::lower_is_better("polls.broker_mgmt.write.p50", "1,000 clients that poll `broker_mgmt` every second: CreateTopics beside them, p50, ms", 2),
    Figure::lower_is_better("polls.broker_mgmt.write.p99", "1,000 clients that poll `broker_mgmt` every second: CreateTopics beside them, p99, ms", 2),
    Figure::lower_is_better("history.news", "From the response to CreateTopics to the change in `/v1/watch`: p50, ms", 1),
    Figure::lower_is_better("history.news.p99", "From the response to CreateTopics to the change in `/v1/watch`: p99, ms", 1),
    Figure::lower_is_better("history.streams", "CreateTopics 80 times a second while 500 streams report it: p50, times that without them", 2),
    Figure::lower_is_better("beats.1k.cpu", "1,000 brokers send a heartbeat every 2 s: CPU, % of one core", 1),
    Figure::lower_is_better("beats.1k.p99", "1,000 brokers send a heartbeat every 2 s: p99, ms", 2),
    Figure::higher_is_better("locked.64", "CreateTopics over SASL_SSL, 64 connections: per second", 0),
    Figure::higher_is_better("locked.64.share", "CreateTopics over SASL_SSL, 64 connections: share of the rate without TLS", 2),
    Figure::lower_is_better("locked.beats.1k.cpu", "1,000 brokers send heartbeats over SASL_SSL: CPU, % of one core", 1),
    Figure::lower_is_better("fence.100k", "A silent broker led 100,000 partitions: from its session's end to the last new leader, ms", 0),
    Figure::lower_is_better("fence.100k.others", "Longest AllocateProducerIds of another client meanwhile, ms", 1),
    Figure::lower_is_better("hostile.rss", "64 connections announce 99 MB each: growth, MB", 1),
    Figure::without_preference("hostile.errors", "Requests of others that failed meanwhile", 0),
    Figure::without_preference("hostile.answers", "Requests of others that succeeded meanwhile", 0),
    Figure::lower_is_better("crowd.idle.rss", "5,000 idle connections: growth, MB", 1),
    Figure::lower_is_better("crowd.rss", "5,000 idle connections and 500 hostile ones: growth, MB", 1),
    Figure::lower_is_better("crowd.arrives", "Longest AllocateProducerIds of another client while the hostile ones connect, ms", 1),
    Figure::lower_is_better("crowd.p50", "AllocateProducerIds beside them, 1 in flight: p50, times that without them", 2),
    Figure::lower_is_better("crowd.p99", "The same, p99", 2),
    Figure::lower_is_better("failover.kill.p50", "Three nodes, kill -9 of the leader to the next write: p50, ms", 0),
    Figure::lower_is_better("failover.kill.max", "Three nodes, kill -9 of the leader to the next write: maximum, ms", 0),
    Figure::lower_is_better("failover.early.p50", "Three nodes, kill -9 of the leader soon after an election and a restart: p50, ms", 0),
    Figure::lower_is_better("failover.early.max", "Three nodes, kill -9 of the leader soon after an election and a restart: maximum, ms", 0),
    Figure::lower_is_better("failover.term.p50", "Three nodes, SIGTERM of the leader, longest time without a write: p50, ms", 0),
    Figure::lower_is_better("failover.term.max", "Three nodes, SIGTERM of the leader, longest time without a write: maximum, ms", 0),
    Figure::lower_is_better("crash.leader", "kill -9 of a broker to the new leader of its partition, as another broker reports it, s", 2),
    Figure::lower_is_better("crash.producer", "kill -9 of a broker: longest time without writes for a producer, s", 2),
    Figure::lower_is_better("failover.lan.p50", "Three nodes, election by a timeout of 180 ms, to the next write: p50, ms", 0),
    Figure::lower_is_better("failover.lan.max", "Three nodes, election by a timeout of 180 ms, to the next write: maximum, ms", 0),
    Figure::without_preference("failover.lan.load", "With that timeout, minutes of AllocateProducerIds at 64 connections", 1),
    Figure::without_preference("failover.lan.elections", "Elections meanwhile", 0),
    Figure::lower_is_better("backup.took", "`yakt backup` of 1,000,000 partitions, s", 1),
    Figure::lower_is_better("backup.cpu", "The same: CPU time of the leader, s", 1),
    Figure::higher_is_better("backup.share", "1,000,000 partitions: CreateTopics at 64 connections beside a backup, share of the rate without it", 2),
    Figure::lower_is_better("restore.took", "`yakt restore` of 1,000,000 deleted partitions, s", 1),
    Figure::lower_is_better("switch.in", "YAKt takes over 100,000 partitions from three of Apache's controllers: time without a leader, s", 1),
    Figure::without_preference("moves.create.p50", "CreateTopics during a decommission, 1 in flight: p50, times that before it", 2),
    Figure::without_preference("moves.create.p99", "The same, p99", 2),
    Figure::without_preference("moves.heartbeat.p50", "BrokerHeartbeat during a decommission, 1 in flight: p50, times that before it", 2),
    Figure::without_preference("moves.heartbeat.p99", "The same, p99", 2),
    Figure::without_preference("policy.create.1", "CreateTopics with 100 rules, 1 in flight: p50, times that without rules", 2),
    Figure::without_preference("policy.create.64", "The same at 64 connections: time for each topic, times that without rules", 2),
    Figure::lower_is_better("policy.list", "The list of violations among 100,000 topics, ms", 0),
    Figure::without_preference("policy.list.p50", "CreateTopics while that list is requested without a pause, 1 in flight: p50, times that without it", 2),
    Figure::without_preference("policy.list.p99", "The same, p99", 2),
    Figure::without_preference("can_stop.1", "can-stop for one of 1,000 brokers with 1,000,000 partitions, ms", 1),
    Figure::without_preference("can_stop.333", "The same for 333 of the brokers, ms", 0),
    Figure::without_preference("can_stop.create.p50", "CreateTopics while the latter is repeated, 1 in flight: p50, times that without it", 2),
    Figure::without_preference("can_stop.create.p99", "The same, p99", 2),
];
