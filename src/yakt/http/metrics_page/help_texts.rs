//! Descriptions of the metrics, for the HELP lines.

/// Kafka's name of a metric, and its description.
const TABLE: &[(&str, &str)] = &[
    // kafka.controller:type=KafkaController
    ("ActiveControllerCount", "1 on the controller that leads the quorum, 0 on the others"),
    ("ActiveBrokerCount", "Registered brokers that are not fenced"),
    ("FencedBrokerCount", "Registered brokers that are fenced"),
    ("ControlledShutdownBrokerCount", "Brokers in a controlled shutdown"),
    ("GlobalTopicCount", "Topics"),
    ("GlobalPartitionCount", "Partitions of all topics"),
    ("OfflinePartitionsCount", "Partitions without a leader"),
    ("PreferredReplicaImbalanceCount", "Partitions whose leader is not the preferred replica"),
    ("MetadataErrorCount", "Requests that failed because of an internal error of this controller"),
    (
        "IgnoredStaticVoters",
        "1 if controller.quorum.voters is set but ignored: the voter set is in the log",
    ),
    ("LastAppliedRecordOffset", "Offset of the last metadata record that was applied here"),
    ("LastCommittedRecordOffset", "Offset of the last metadata record known to be committed here"),
    ("LastAppliedRecordTimestamp", "Time of the last applied metadata record, in ms since 1970"),
    ("LastAppliedRecordLagMs", "Age of the last applied metadata record"),
    ("TimedOutBrokerHeartbeatCount", "Broker heartbeats that timed out"),
    ("EventQueueOperationsStartedCount", "Requests that the controller started to process"),
    ("EventQueueOperationsTimedOutCount", "Requests to the controller that timed out"),
    ("NewActiveControllersCount", "Changes of the active controller that this node has seen"),
    ("BrokerRegistrationState", "10: fenced, 20: in a controlled shutdown, 30: active"),
    ("TimeSinceLastHeartbeatReceivedMs", "Time since the last heartbeat of a broker"),
    // kafka.controller:type=ControllerStats
    ("UncleanLeaderElections", "Leaders elected from outside the ISR: records may be lost"),
    ("ElectionFromEligibleLeaderReplicas", "Leaders elected from the eligible leader replicas"),
    // kafka.controller:type=ControllerEventManager
    ("EventQueueTimeMs", "Time that requests waited for the controller"),
    (
        "EventQueueProcessingTimeMs",
        "Processing time of requests, until their records are committed",
    ),
    ("AvgIdleRatio", "Fraction of the time that the controller is idle"),
    // kafka.server:type=raft-metrics
    ("current-state", "1 for the current state of this node in the quorum"),
    ("current-leader", "Node id of the quorum's leader, -1 while none is known"),
    ("current-vote", "Node id of the leader that this node follows, -1 while none is known"),
    ("current-epoch", "Current epoch of the quorum, as this node knows it"),
    ("high-watermark", "End offset of the committed metadata log"),
    ("log-end-offset", "End offset of this node's metadata log, as far as it is committed"),
    ("log-end-epoch", "Epoch of the last record in the log"),
    ("number-of-voters", "Number of voters"),
    ("number-of-observers", "Number of observers: brokers, and controllers without a vote"),
    ("number-unknown-voter-connections", "Voters whose address is not known"),
    ("uncommitted-voter-change", "1 while a change of the voter set is in progress"),
    ("commit-latency-avg", "Average time to commit a record, in ms"),
    ("commit-latency-max", "Maximum time to commit a record, in ms"),
    ("election-latency-avg", "Average time without a leader, in ms"),
    ("election-latency-max", "Maximum time without a leader, in ms"),
    ("append-records-rate", "Records per second that this node appends as the leader"),
    ("fetch-records-rate", "Records per second that this node fetches from the leader"),
    // kafka.server:type=raft-channel-metrics
    ("request-total", "Requests that this node sent to other controllers"),
    ("response-total", "Responses that this node received from other controllers"),
    ("outgoing-byte-total", "Bytes that this node sent to other controllers"),
    ("incoming-byte-total", "Bytes that this node received from other controllers"),
    // kafka.server:type=MetadataLoader, SnapshotEmitter, node-metrics, ControllerServer
    ("CurrentMetadataVersion", "Finalized level of metadata.version"),
    ("CurrentControllerId", "Node id of the active controller, -1 while none is known"),
    ("HandleLoadSnapshotCount", "Number of times that the metadata was loaded from a snapshot"),
    ("LatestSnapshotGeneratedBytes", "Size of the newest snapshot, 0 before the first"),
    ("LatestSnapshotGeneratedAgeMs", "Age of the newest snapshot, 0 before the first"),
    ("FinalizedLevel", "Finalized level of a feature"),
    ("maximum-supported-level", "Highest level of a feature that this node supports"),
    ("minimum-supported-level", "Lowest level of a feature that this node supports"),
    ("linux-disk-read-bytes", "Bytes that this process read from disks"),
    ("linux-disk-write-bytes", "Bytes that this process wrote to disks"),
    // kafka.server:type=socket-server-metrics
    ("successful-authentication-total", "Successful authentications"),
    ("failed-authentication-total", "Failed authentications"),
    // kafka.network:type=RequestChannel, RequestMetrics
    ("RequestQueueSize", "Requests that wait for the controller"),
    ("Requests", "Answered requests, by API"),
    ("Errors", "Errors in responses, by API"),
    ("TotalTimeMs", "Total time of requests"),
    ("RequestQueueTimeMs", "Time that requests waited in the request queue"),
    ("LocalTimeMs", "Time that this node spent on requests"),
    ("RemoteTimeMs", "Time that requests waited for the quorum"),
];

/// The description of the metric with this name.
pub(super) fn help_text(name: &str) -> &'static str {
    TABLE.iter().find(|(metric, _)| *metric == name).map_or("", |(_, help)| help)
}
