//! Which listeners of brokers have refused the controller's own login, and when they are tried again.
//!
//! The controller tries this login by default, and a broker logs each failed attempt. The backoff is therefore long.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use yakt_core::base::ids::{BrokerEpoch, BrokerId};

/// The pause after the second refusal in a row. It doubles with each further one.
const PAUSE_MIN: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_mins(15);
/// Most listeners that are remembered. Unregistered brokers leave theirs behind.
const LISTENERS_MAX: usize = 65_536;

/// A listener has refused the controller's own login. Any client may read the text.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "TLS or the controller's own login fails there; name a client configuration in yakt.moves.client.config"
)]
pub(crate) struct RefusedOwnLogin {
    /// It can name the user, so it is only for the log and `yakt doctor`.
    pub(crate) cause: String,
    /// Whether each listener has refused it twice in a row. One refusal proves little, because a broker that stops also closes
    /// its connections.
    pub(crate) is_final: bool,
}

/// A broker and the port of one of its listeners.
pub(super) type ListenerKey = (BrokerId, u16);

#[derive(Default)]
pub(super) struct LoginBackoff(BTreeMap<ListenerKey, Refusals>);

/// The refusals in a row of one process. A restarted broker may have another configuration.
struct Refusals {
    epoch: BrokerEpoch,
    count: u32,
    retry_at: Instant,
    last: RefusedOwnLogin,
}

impl LoginBackoff {
    /// The last refusal, while its pause lasts.
    pub(super) fn standing_refusal(
        &self,
        listener: ListenerKey,
        epoch: BrokerEpoch,
        now: Instant,
    ) -> Option<RefusedOwnLogin> {
        let refusals = self.0.get(&listener).filter(|it| it.epoch == epoch && now < it.retry_at)?;
        Some(refusals.last.clone())
    }

    pub(super) fn note_refusal(
        &mut self,
        listener: ListenerKey,
        epoch: BrokerEpoch,
        cause: String,
        now: Instant,
    ) -> RefusedOwnLogin {
        let earlier = self.0.remove(&listener).filter(|it| it.epoch == epoch);
        let earlier_count = earlier.map_or(0, |it| it.count);
        let pause = earlier_count.checked_sub(1).map_or(Duration::ZERO, |doublings| {
            PAUSE_MAX.min(PAUSE_MIN * 2_u32.saturating_pow(doublings))
        });
        if self.0.len() >= LISTENERS_MAX {
            self.0.clear();
        }
        let refusal = RefusedOwnLogin { cause, is_final: earlier_count > 0 };
        let (count, retry_at) = (earlier_count.saturating_add(1), now + pause);
        self.0.insert(listener, Refusals { epoch, count, retry_at, last: refusal.clone() });
        refusal
    }

    pub(super) fn note_success(&mut self, listener: ListenerKey) {
        self.0.remove(&listener);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LISTENER: ListenerKey = (BrokerId(1), 9092);

    #[test]
    fn pauses_grow_until_a_restart_or_a_success() {
        let (mut backoff, start) = (LoginBackoff::default(), Instant::now());
        let mut attempts = Vec::new();
        for second in 0..3_600 {
            let now = start + Duration::from_secs(second);
            if backoff.standing_refusal(LISTENER, 7, now).is_none() {
                let refusal = backoff.note_refusal(LISTENER, 7, String::new(), now);
                assert_eq!(refusal.is_final, second > 0);
                attempts.push(second);
            }
        }
        assert_eq!(attempts, [0, 1, 31, 91, 211, 451, 931, 1_831, 2_731]);
        assert!(backoff.standing_refusal(LISTENER, 8, start).is_none());
        assert!(backoff.standing_refusal((BrokerId(1), 9093), 7, start).is_none());
        backoff.note_success(LISTENER);
        assert!(backoff.standing_refusal(LISTENER, 7, start).is_none());
    }
}
