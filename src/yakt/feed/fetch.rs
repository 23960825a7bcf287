//! Fetch of the metadata log by observers, versions 4 to 18: Kafka's checks in Kafka's order
//! (`KafkaRaftClient.handleFetchRequest`, `tryCompleteFetchRequest`, 4.3.1), and some stricter rules where a
//! response could end every broker's process.
//!
//! Only committed records are served, so the high watermark is always the end of the log. A high watermark that
//! decreases, or a divergence below one that a broker has seen, ends the process of a broker. This is why a new leader
//! waits for its barrier.
//!
//! A replica whose log holds records that this log does not, or ends in an unknown epoch, gets no records and no high
//! watermark. From a high watermark a broker would conclude that topics are deleted, and would mark their replicas as
//! stray. The replica is remembered in `diverged_brokers.rs`. Records that it has never applied do not count, and it truncates them
//! as in Kafka: Apache's leaders also send records that are not committed, so a broker can have some after a migration.
//!
//! A broker that is behind skips the states in which it would delete records: see `stale_state_guard.rs`.
//!
//! The decision is a pure function of the request and the published state. `delayed_fetch.rs` waits and asks again.

mod responses;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use self::responses::FetchResponses;
use super::PublishedState;
use super::fetch_reader::large_responses::LARGE_RESPONSE_BYTES_MAX;
use super::leader_check::{
    HOLD_MS, LeaderCheck, check_leader, is_new_quorum_observer, state_for_sender,
};
use super::metadata_log::EpochEnd;
use super::snapshot_file::SnapshotId;
use super::stale_state_guard;
use yakt_core::base::ids::{BrokerId, Epoch, METADATA_TOPIC_ID, Offset, Uuid};
use yakt_core::base::text::normalization;
use yakt_core::base::time_and_random::Ticks;

/// Most bytes of records in an ordinary response beyond its first batch. Brokers ask for 1 MiB, older ones for 8. Only a few
/// of those get more at a time, so that a thousand brokers that start together need an eighth of the memory.
pub(crate) const FETCH_BYTES_MAX: usize = 1024 * 1024;
/// Longest long poll, whatever the request asks for.
pub(crate) const WAIT_MS_MAX: i64 = 60_000;

/// The replica id of a consumer that begins with the oldest state of the history, instead of the newest snapshot. It
/// is Kafka's `DEBUGGING_CONSUMER_ID`.
pub(crate) const HISTORY_READER: BrokerId = BrokerId(-2);

/// Requests contain the replica's high watermark from this version on.
const VERSION_WITH_HIGH_WATERMARK: i16 = 18;
/// The default of that field, which older versions have.
const HIGH_WATERMARK_NOT_SENT: Offset = i64::MAX;

/// The sender of a request, and other input of the decision.
#[derive(Clone, Copy, Debug)]
pub struct FetchContext<'a> {
    /// Version of the request.
    pub version: i16,
    /// The listener of the connection, in upper case.
    pub listener: &'a str,
    /// The id of this cluster.
    pub cluster_id: &'a str,
    /// The current time.
    pub now: Ticks,
    /// `controller.quorum.fetch.timeout.ms`.
    pub fetch_timeout_ms: i64,
    /// Whether this replica has fetched successfully from this leader in the current term.
    pub fetched_before: bool,
    /// Whether the replica is diverged.
    pub trust: DivergenceStatus,
    /// The end of the snapshot that the replica waits for: see [`FetchDecision::AwaitSnapshot`].
    pub awaited_snapshot_end: Option<Offset>,
}

/// Whether a replica is known as diverged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DivergenceStatus {
    /// Its log was never found to hold records that this log lacks.
    #[default]
    NotDiverged,
    /// Its log has diverged, and no operator has admitted it.
    Blocked,
    /// An operator has admitted it and accepted that some of its replicas become stray.
    Admitted,
}

/// The decision about a Fetch.
#[derive(Clone, Debug, PartialEq)]
pub enum FetchDecision {
    /// Respond now.
    Answer(FetchResponse),
    /// A valid fetch: respond now, with records.
    Records {
        /// The response without the records: see [`with_records`].
        response: FetchResponse,
        /// The offset of the first record.
        offset: Offset,
        /// The limit for the records in bytes.
        bytes_max: usize,
        /// Whether the response may have a high watermark only if its records reach it: see
        /// [`without_high_watermark`].
        defers_high_watermark: bool,
    },
    /// A valid fetch at the end of the log: wait this many milliseconds (possibly 0) for new records, then
    /// respond.
    Park(FetchResponse, i64),
    /// There is nothing new, or nothing that may be sent yet: wait this many milliseconds for a change, then
    /// respond.
    Hold(FetchResponse, i64),
    /// The broker needs a snapshot that ends at this offset or later, and there is none yet: have one taken, and
    /// continue as with `Hold`.
    AwaitSnapshot(FetchResponse, i64, Offset),
    /// The replica's log holds records that this log does not. Since it only ever received committed records,
    /// this quorum has lost them. The broker must neither end its process nor truncate: wait, send an empty
    /// response and log an error.
    Ahead(FetchResponse, i64, EpochEnd),
    /// A new Kafka controller has the whole log after the migration. It gets no response, so that it starts
    /// an election. Wait this many milliseconds for a new leader, then close the connection.
    AwaitNewLeader(i64),
    /// Close the connection, so that the broker finds another controller.
    Close,
    /// The sender is refused for good: wait this many milliseconds (possibly 0), then respond.
    Refuse(FetchResponse, i64, FetchError),
}

impl FetchDecision {
    /// The error, if the sender is refused.
    pub(super) fn error(&self) -> Option<FetchError> {
        if let Self::Refuse(_, _, error) = self { Some(*error) } else { None }
    }
}

/// Why a Fetch or FetchSnapshot is refused for good. Errors about leadership, epochs and snapshots are not among
/// these: brokers recover from them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchError {
    /// The request names another cluster.
    OtherCluster,
    /// No replica sends such a request.
    InvalidRequest,
    /// The sender has the id of this controller or of the leader.
    ControllerId,
}

impl FetchError {
    /// The error code in the response.
    pub(super) fn response_error(self) -> ResponseError {
        match self {
            Self::OtherCluster => ResponseError::InconsistentClusterId,
            Self::InvalidRequest => ResponseError::InvalidRequest,
            Self::ControllerId => ResponseError::DuplicateBrokerRegistration,
        }
    }
}

/// The sender of the request: its id (-1 for a consumer) and its metadata directory.
pub(crate) fn replica(request: &FetchRequest, version: i16) -> (BrokerId, Uuid) {
    let id = if version >= 15 { request.replica_state.replica_id } else { request.replica_id };
    let partition = request.topics.first().and_then(|topic| topic.partitions.first());
    (id, partition.map_or(Uuid::nil(), |partition| partition.replica_directory_id))
}

/// Decides a request on this state. `copied_log_end` is where the log that was copied from Kafka's controllers ends.
pub fn decide_fetch(
    request: &FetchRequest,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
    copied_log_end: Option<EpochEnd>,
) -> FetchDecision {
    let refuse = |error| FetchDecision::Refuse(top_level_error(error), 0, error);
    if request.cluster_id.as_ref().is_some_and(|id| !normalization::is_same(id, ctx.cluster_id)) {
        return refuse(FetchError::OtherCluster);
    }
    let Some(partition) = metadata_partition(request) else {
        return refuse(FetchError::InvalidRequest);
    };
    let requester = replica(request, ctx.version).0;
    let responses =
        FetchResponses { published_state: &state_for_sender(published_state, requester), ctx };
    if request.max_wait_ms < 0
        || partition.fetch_offset < 0
        || partition.last_fetched_epoch < 0
        || partition.last_fetched_epoch > partition.current_leader_epoch
    {
        let error = FetchError::InvalidRequest;
        return FetchDecision::Refuse(responses.error_response(error.response_error()), 0, error);
    }
    let wait_ms = i64::from(request.max_wait_ms).min(WAIT_MS_MAX);
    // A broker ends its process if a response names a leader with its own id, so no response may do so. It
    // retries at once and logs a line each time.
    if requester.0 == published_state.quorum.node_id
        || published_state.quorum.leader == Some(requester)
    {
        let error = FetchError::ControllerId;
        return FetchDecision::Refuse(top_level_error(error), wait_ms.min(HOLD_MS), error);
    }
    decide_fetch_by_position(request, partition, responses, wait_ms, copied_log_end)
}

/// Decides a well-formed request by the epoch and the log position of its sender.
fn decide_fetch_by_position(
    request: &FetchRequest,
    partition: &FetchPartition,
    responses: FetchResponses<'_>,
    wait_ms: i64,
    copied_log_end: Option<EpochEnd>,
) -> FetchDecision {
    let FetchResponses { published_state, ctx } = responses;
    let requester = replica(request, ctx.version).0;
    let epoch = partition.current_leader_epoch;
    match check_leader(published_state, epoch, ctx.now, ctx.fetch_timeout_ms) {
        LeaderCheck::Leads => {}
        LeaderCheck::OutOfContact => return FetchDecision::Close,
        LeaderCheck::BeforeBarrier => {
            return FetchDecision::Hold(responses.empty_response(), wait_ms.min(HOLD_MS));
        }
        LeaderCheck::Refuses { error: ResponseError::NotLeaderOrFollower, delay_ms: hold_ms }
            if is_new_quorum_observer(published_state, requester) =>
        {
            return FetchDecision::Hold(responses.empty_response(), wait_ms.min(hold_ms));
        }
        LeaderCheck::Refuses { error, delay_ms: 0 } => {
            return FetchDecision::Answer(responses.error_response(error));
        }
        LeaderCheck::Refuses { error, delay_ms: hold_ms } => {
            return FetchDecision::Hold(responses.error_response(error), wait_ms.min(hold_ms));
        }
    }
    if requester.0 >= 0 && is_ahead_of_quorum(partition, published_state, ctx, copied_log_end) {
        return FetchDecision::Ahead(
            responses.empty_response(),
            wait_ms.min(HOLD_MS),
            end_of_common_log(partition, published_state),
        );
    }
    let offset = partition.fetch_offset;
    let is_broker = stale_state_guard::is_broker(&published_state.image, requester);
    match compare_log_position(published_state, offset, partition.last_fetched_epoch) {
        Position::Snapshot(_) if is_broker => {
            decide_snapshot_response(requester, ctx.awaited_snapshot_end, responses, wait_ms)
        }
        Position::Snapshot(_)
            if requester.0 < 0 && can_serve_from_history(partition, published_state) =>
        {
            decide_valid_fetch(request, partition, responses, wait_ms)
        }
        Position::Snapshot(newest_snapshot) if requester == HISTORY_READER && offset == 0 => {
            match published_state.log.history() {
                Some(history) if history.first_offset() == 0 => {
                    decide_valid_fetch(request, partition, responses, wait_ms)
                }
                history => {
                    let oldest_snapshot = history.and_then(|snapshots| {
                        snapshots.snapshots().first().map(|snapshots| snapshots.id())
                    });
                    FetchDecision::Answer(
                        responses.snapshot_response(oldest_snapshot.unwrap_or(newest_snapshot)),
                    )
                }
            }
        }
        Position::Snapshot(id) => FetchDecision::Answer(responses.snapshot_response(id)),
        Position::Diverging(end) if may_truncate(partition, end, ctx) => {
            FetchDecision::Answer(responses.diverging_response(end))
        }
        Position::Diverging(end) => {
            FetchDecision::Ahead(responses.empty_response(), wait_ms.min(HOLD_MS), end)
        }
        Position::Valid
            if partition.fetch_offset >= published_state.log.end()
                && published_state.is_transferred_to(replica(request, ctx.version)) =>
        {
            FetchDecision::AwaitNewLeader(wait_ms)
        }
        Position::Valid
            if is_broker
                && offset < published_state.log.end()
                && stale_state_guard::has_missed_restoration(
                    &published_state.image,
                    requester,
                    offset,
                ) =>
        {
            // A snapshot that is not beyond its log ends the process of a broker.
            let awaited_end = ctx.awaited_snapshot_end.filter(|end| *end > offset);
            decide_snapshot_response(requester, awaited_end, responses, wait_ms)
        }
        Position::Valid => decide_valid_fetch(request, partition, responses, wait_ms),
    }
}

/// Whether the history before the log start offset continues this log. Only consumers get it: `yakt restore` needs the
/// records since a backup to find the brokers that were offline at a deletion.
fn can_serve_from_history(partition: &FetchPartition, published_state: &PublishedState) -> bool {
    let log = &published_state.log;
    let offset = partition.fetch_offset;
    offset > 0
        && log.history().is_some_and(|history| history.first_offset() <= offset)
        && log.holds(offset, partition.last_fetched_epoch)
}

/// The newest snapshot, if it is the one that the broker waits for, or if its replicas have not changed since.
fn decide_snapshot_response(
    broker: BrokerId,
    awaited_end: Option<Offset>,
    responses: FetchResponses<'_>,
    wait_ms: i64,
) -> FetchDecision {
    let PublishedState { image, log, .. } = responses.published_state;
    let end = awaited_end.unwrap_or_else(|| log.end());
    let is_current = |id: &SnapshotId| {
        id.end_offset >= end
            || !stale_state_guard::have_replicas_changed(image, broker, id.end_offset)
    };
    match responses.published_state.latest_snapshot().filter(is_current) {
        Some(id) => FetchDecision::Answer(responses.snapshot_response(id)),
        None => FetchDecision::AwaitSnapshot(responses.empty_response(), wait_ms.min(HOLD_MS), end),
    }
}

/// A valid fetch. It waits at the end of the log, unless an empty response has new information: the high
/// watermark, for a replica of version 18 that knows a lower one.
fn decide_valid_fetch(
    request: &FetchRequest,
    partition: &FetchPartition,
    responses: FetchResponses<'_>,
    wait_ms: i64,
) -> FetchDecision {
    let end = responses.published_state.log.end();
    let response = responses.records_response();
    if partition.fetch_offset < end {
        let bytes_max =
            usize::try_from(request.max_bytes).unwrap_or(0).min(LARGE_RESPONSE_BYTES_MAX);
        let defers_high_watermark = stale_state_guard::may_be_starting(
            &responses.published_state.image,
            replica(request, responses.ctx.version).0,
            sent_high_watermark(partition, responses.ctx),
        );
        let offset = partition.fetch_offset;
        return FetchDecision::Records { response, offset, bytes_max, defers_high_watermark };
    }
    let has_stale_watermark =
        responses.ctx.version >= VERSION_WITH_HIGH_WATERMARK && partition.high_watermark < end;
    FetchDecision::Park(response, if has_stale_watermark { 0 } else { wait_ms })
}

/// Whether the replica gets no records, because it would mark replicas of topics as stray that this log
/// lacks. An admitted replica is served from its next start on, because a running broker deletes what a
/// snapshot does not contain.
fn is_ahead_of_quorum(
    partition: &FetchPartition,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
    copied_log_end: Option<EpochEnd>,
) -> bool {
    let offset = partition.fetch_offset;
    let matches_log = published_state.log.holds(offset, partition.last_fetched_epoch);
    match ctx.trust {
        DivergenceStatus::NotDiverged => {
            offset > 0
                && !matches_log
                && !has_applied_only_common_log(partition, published_state, ctx, copied_log_end)
        }
        // The metadata log was deleted in the same directory, but the data of the topics is still there.
        DivergenceStatus::Blocked => offset == 0 || !matches_log,
        DivergenceStatus::Admitted => {
            offset > 0
                && !matches_log
                && sent_high_watermark(partition, ctx)
                    .is_some_and(|high_watermark| high_watermark >= 0)
        }
    }
}

/// Whether the replica has applied only the part of its log that this log has too. Its state is then that of a replica that is behind.
fn has_applied_only_common_log(
    partition: &FetchPartition,
    published_state: &PublishedState,
    ctx: &FetchContext<'_>,
    copied_log_end: Option<EpochEnd>,
) -> bool {
    let last_epoch = partition.last_fetched_epoch;
    match compare_log_position(published_state, partition.fetch_offset, last_epoch) {
        // With another epoch, the logs can also differ before that end.
        Position::Diverging(end) if end.epoch == last_epoch => {
            last_epoch < published_state.quorum.epoch
                && match sent_high_watermark(partition, ctx) {
                    Some(high_watermark @ 0..) => (1..=end.offset).contains(&high_watermark),
                    // An older or a restarted replica may have applied every record that was ever committed.
                    _ => copied_log_end == Some(end),
                }
        }
        _ => false,
    }
}

/// The highest offset at which the replica's log can diverge from this one.
fn end_of_common_log(partition: &FetchPartition, published_state: &PublishedState) -> EpochEnd {
    published_state
        .log
        .end_of_epoch(partition.last_fetched_epoch, published_state.earliest_snapshot())
}

/// The replica's high watermark; -1 if it does not know one yet. `None`: its version does not send it.
fn sent_high_watermark(partition: &FetchPartition, ctx: &FetchContext<'_>) -> Option<Offset> {
    let is_supported = ctx.version >= VERSION_WITH_HIGH_WATERMARK;
    Some(partition.high_watermark)
        .filter(|high_watermark| is_supported && *high_watermark != HIGH_WATERMARK_NOT_SENT)
}

/// The position of a replica's log relative to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    Valid,
    Diverging(EpochEnd),
    Snapshot(SnapshotId),
}

/// Kafka's comparison of logs (`ReplicatedLog.validateOffsetAndEpoch`, 4.3.1). An empty replica gets a
/// snapshot if there is one, because that is always less work than the log.
fn compare_log_position(
    published_state: &PublishedState,
    offset: Offset,
    last_epoch: Epoch,
) -> Position {
    let snapshots = published_state.earliest_snapshot().zip(published_state.latest_snapshot());
    if offset == 0
        && let Some((_, latest_snapshot)) = snapshots
        && latest_snapshot != SnapshotId::default()
    {
        return Position::Snapshot(latest_snapshot);
    }
    let start = published_state.log_start();
    if start == 0 && offset == 0 {
        return Position::Valid;
    }
    if let Some((earliest_snapshot, latest_snapshot)) = snapshots
        && (offset < start
            || (offset == start && last_epoch != earliest_snapshot.epoch)
            || last_epoch < earliest_snapshot.epoch)
    {
        return Position::Snapshot(latest_snapshot);
    }
    let end = published_state.log.end_of_epoch(last_epoch, snapshots.map(|(earliest, _)| earliest));
    if end.epoch != last_epoch || end.offset < offset {
        return Position::Diverging(end);
    }
    Position::Valid
}

/// Whether a replica may be told to truncate to this end, which must not be below its high watermark.
/// Versions that do not send it may truncate only before their first fetch in this term.
fn may_truncate(partition: &FetchPartition, end: EpochEnd, ctx: &FetchContext<'_>) -> bool {
    match sent_high_watermark(partition, ctx) {
        Some(high_watermark) => end.offset >= high_watermark,
        None => end.offset >= partition.fetch_offset || !ctx.fetched_before,
    }
}

/// The metadata partition, if the request is for it and nothing else.
fn metadata_partition(request: &FetchRequest) -> Option<&FetchPartition> {
    let [topic] = request.topics.as_slice() else {
        return None;
    };
    let [partition] = topic.partitions.as_slice() else {
        return None;
    };
    (topic.topic_id == METADATA_TOPIC_ID && partition.partition == 0).then_some(partition)
}

fn top_level_error(error: FetchError) -> FetchResponse {
    FetchResponse::default().with_error_code(error.response_error().code())
}

/// Adds the records to the response of a valid fetch.
pub fn with_records(mut response: FetchResponse, records: Bytes) -> FetchResponse {
    if let Some(partition) = response_partition_mut(&mut response) {
        partition.records = Some(records);
    }
    response
}

/// Removes the high watermark from a response. The replica stores the records, and acts on none of them yet.
pub(crate) fn without_high_watermark(mut response: FetchResponse) -> FetchResponse {
    if let Some(partition) = response_partition_mut(&mut response) {
        partition.high_watermark = -1;
    }
    response
}

fn response_partition_mut(response: &mut FetchResponse) -> Option<&mut PartitionData> {
    response.responses.first_mut()?.partitions.first_mut()
}

#[cfg(test)]
mod tests;
