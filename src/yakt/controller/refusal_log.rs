//! Logs refused broker requests once per cause, with the sender and the reason, even if the broker retries.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use kafka_protocol::error::ResponseError;

use yakt_core::base::ids::ApiKey;
use yakt_core::base::refusal::Refusal;
use yakt_core::base::text::escaping::escape_line;

/// Most refusals that are remembered. Beyond it, refusals of further senders are not logged.
const ENTRIES_MAX: usize = 10_000;

/// The last refusal for each sender and API.
pub(crate) struct RefusalLog<Who>(BTreeMap<(Who, i16), ResponseError>);

impl<Who: Ord> RefusalLog<Who> {
    /// Logs a refusal, unless the previous request of this sender was refused for the same reason. `sender_name` is
    /// the sender as the log names it.
    pub(crate) fn note(
        &mut self,
        sender: Who,
        api: i16,
        sender_name: Arguments<'_>,
        refusal: &Refusal,
    ) {
        if let Some(line) = self.line_for_new_refusal(sender, api, sender_name, refusal) {
            tracing::warn!("{line}");
        }
    }

    /// Forgets the last refusal after a request was granted, so that the next refusal is logged again.
    pub(crate) fn forget(&mut self, sender: Who, api: i16) {
        self.0.remove(&(sender, api));
    }

    /// Whether no refusal is remembered.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn line_for_new_refusal(
        &mut self,
        sender: Who,
        api: i16,
        sender_name: Arguments<'_>,
        refusal: &Refusal,
    ) -> Option<String> {
        let key = (sender, api);
        let is_known = self.0.contains_key(&key);
        if !is_known && self.0.len() >= ENTRIES_MAX {
            // Senders choose their ids, so further ones could fill the log.
            return None;
        }
        if self.0.insert(key, refusal.code) == Some(refusal.code) {
            // A sender repeats its request until the cause ends.
            return None;
        }
        let api = ApiKey::try_from(api).map_or_else(|()| api.to_string(), |api| format!("{api:?}"));
        // The text can contain input of the sender.
        let reason = escape_line(&refusal.text);
        Some(format!("{api} of {sender_name} is refused: {:?}, {reason}", refusal.code))
    }
}

impl<Who> Default for RefusalLog<Who> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::refusal;

    #[test]
    fn repeated_refusal_is_logged_once() {
        let mut log = RefusalLog::default();
        let api = ApiKey::BrokerRegistration as i16;
        let duplicate = refusal::duplicate_broker_registration();
        let other_cluster = refusal::inconsistent_cluster_id("ours", "a\nb");
        let mut line =
            |refusal| log.line_for_new_refusal(1, api, format_args!("broker 1"), refusal);
        let message = line(&duplicate).unwrap();
        let prefix = "BrokerRegistration of broker 1 is refused: DuplicateBrokerReg";
        assert!(message.starts_with(prefix), "{message}");
        assert_eq!(line(&duplicate), None);
        let message = line(&other_cluster).unwrap();
        assert!(message.contains("a\\nb"), "{message}");
        assert!(line(&duplicate).is_some());
        log.forget(1, api);
        assert!(log.is_empty());
        let repeated_line = log.line_for_new_refusal(1, api, format_args!("broker 1"), &duplicate);
        assert!(repeated_line.is_some());
    }

    #[test]
    fn refusal_log_size_is_bounded() {
        let mut log = RefusalLog::default();
        let refusal = refusal::duplicate_broker_registration();
        let mut is_logged = |broker| {
            let line =
                log.line_for_new_refusal(broker, 62, format_args!("broker {broker}"), &refusal);
            line.is_some()
        };
        assert!((0..ENTRIES_MAX as i32).all(&mut is_logged));
        assert!(!is_logged(ENTRIES_MAX as i32));
    }
}
