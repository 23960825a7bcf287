//! Whether a broker can be counted on: it has reported since the request, and its metadata advances. Checks of stops,
//! demotions, moves and removals of protected replicas all use [`check_broker`].
//!
//! The ISR does not show that. A broker whose host has failed stays in it until its session ends, and one that no longer
//! applies the metadata log stays in it, but never learns that it was elected.

use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, Offset};
use crate::base::time_and_random::Ticks;
use crate::rules::DecisionContext;
use crate::rules::elections::leader_eligibility::is_active;
use crate::settings::Settings;

/// Kafka's default heartbeat interval and a second.
const REPORT_TIMEOUT_MS_MIN: i64 = 3_000;

/// Why a broker cannot be counted on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BrokerDoubt {
    /// It is unregistered, fenced or shutting down.
    Inactive,
    /// It is fenced, and sends heartbeats. Only checks of stops tell this from [`Inactive`](Self::Inactive).
    Starting,
    /// Its process has ended, or it has sent no heartbeat for [`report_timeout_ms`].
    Silent,
    /// Its heartbeats have reported the same offset for that time, although the log is longer.
    MetadataStalled,
    /// It has not reported since the request. Its next heartbeat can change that.
    NoReportYet,
}

/// The doubts about all registered brokers that have one.
pub type BrokerDoubts = BTreeMap<BrokerId, BrokerDoubt>;

/// When a request was made. A broker has reported since then if a later heartbeat shows that it has applied this offset.
#[derive(Clone, Copy, Debug)]
pub struct RequestMark {
    offset: Offset,
    ticks: Option<Ticks>,
}

impl RequestMark {
    /// For a decision that cannot wait. Any recent heartbeat to this controller counts.
    pub const NONE: Self = Self::stored_at(0);

    /// A request that the log has at this offset. It is valid on every controller.
    pub(crate) const fn stored_at(offset: Offset) -> Self {
        Self { offset, ticks: None }
    }

    /// A request that is being decided, and has no record. It is valid only on this node.
    pub fn now(ctx: &DecisionContext<'_>) -> Self {
        Self { offset: ctx.image.end_offset() - 1, ticks: Some(ctx.ticks) }
    }
}

impl BrokerDoubt {
    /// The cause in a few words.
    pub fn text(self) -> &'static str {
        match self {
            Self::Inactive | Self::Silent => "no recent heartbeat",
            Self::Starting => "still starting",
            Self::MetadataStalled => "its metadata stands still",
            Self::NoReportYet => "no heartbeat with current metadata since the request",
        }
    }
}

/// Succeeds if this broker can be counted on. A sessionless broker has no process, and counts while it is active.
pub(crate) fn check_broker(
    ctx: &DecisionContext<'_>,
    id: BrokerId,
    request: RequestMark,
) -> Result<(), BrokerDoubt> {
    let broker = ctx.image.broker(id).filter(|_| is_active(ctx, id));
    let epoch = broker.ok_or(BrokerDoubt::Inactive)?.epoch;
    let sessions = ctx.soft_state;
    if ctx.image.is_sessionless(id) {
        Ok(())
    } else if !sessions.has_session(id, epoch, ctx.ticks, report_timeout_ms(ctx.settings))
        || sessions.is_crashed_or_stopping(id)
    {
        Err(BrokerDoubt::Silent)
    } else if is_metadata_stalled(ctx, id) {
        Err(BrokerDoubt::MetadataStalled)
    } else if sessions.has_reported_since(id, request.offset, request.ticks) {
        Ok(())
    } else {
        Err(BrokerDoubt::NoReportYet)
    }
}

/// The result of [`check_broker`] for all registered brokers.
pub fn broker_doubts(ctx: &DecisionContext<'_>, request: RequestMark) -> BrokerDoubts {
    let doubt = |id| Some((id, check_broker(ctx, id, request).err()?));
    ctx.image.brokers().filter_map(|broker| doubt(broker.id)).collect()
}

/// Whether this broker is fenced although its process runs, and is not shutting down.
pub(super) fn is_starting(ctx: &DecisionContext<'_>, id: BrokerId) -> bool {
    let sessions = ctx.soft_state;
    ctx.image.broker(id).is_some_and(|broker| {
        broker.fenced
            && !broker.in_controlled_shutdown
            && sessions.has_session(id, broker.epoch, ctx.ticks, report_timeout_ms(ctx.settings))
            && !sessions.is_crashed_or_stopping(id)
    })
}

/// Whether this broker sends heartbeats, but no longer applies the metadata log. It comes last in elections.
pub(crate) fn is_metadata_stalled(ctx: &DecisionContext<'_>, id: BrokerId) -> bool {
    ctx.soft_state.metadata_standstill_ms(id) >= report_timeout_ms(ctx.settings)
}

/// The time after which a broker counts as silent, or its metadata as stalled: half of a session.
pub(crate) fn report_timeout_ms(settings: &Settings) -> i64 {
    (settings.broker_session_timeout_ms / 2).max(REPORT_TIMEOUT_MS_MIN)
}
