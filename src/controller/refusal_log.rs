//! Logs refused broker requests once per cause, with the sender and the reason, even if the broker retries.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use kafka_protocol::error::ResponseError;

use crate::ids::ApiKey;
use crate::refusal::Refusal;

/// Most refusals that are remembered. Beyond it, refusals of further senders are not logged.
const REMEMBERED_MAX: usize = 10_000;

/// The last refusal for each sender and API.
pub struct RefusalLog<Who>(BTreeMap<(Who, i16), ResponseError>);

impl<Who: Ord> RefusalLog<Who> {
    /// Logs a refusal, unless the previous request of this sender was refused for the same reason. `shown` is
    /// the sender as the log names it.
    pub fn note(&mut self, who: Who, api: i16, shown: Arguments<'_>, refusal: &Refusal) {
        if let Some(line) = self.line(who, api, shown, refusal) {
            tracing::warn!("{line}");
        }
    }

    /// Forgets the last refusal after a request was granted, so that the next refusal is logged again.
    pub fn forget(&mut self, who: Who, api: i16) {
        self.0.remove(&(who, api));
    }

    /// Whether no refusal is remembered.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn line(
        &mut self,
        who: Who,
        api: i16,
        shown: Arguments<'_>,
        refusal: &Refusal,
    ) -> Option<String> {
        let key = (who, api);
        let is_known = self.0.contains_key(&key);
        if !is_known && self.0.len() >= REMEMBERED_MAX {
            return None;
        }
        if self.0.insert(key, refusal.code) == Some(refusal.code) {
            return None;
        }
        let api = ApiKey::try_from(api).map_or_else(|()| api.to_string(), |api| format!("{api:?}"));
        // The text can contain input of the sender.
        let why = refusal.text.escape_debug();
        Some(format!("{api} of {shown} is refused: {:?}, {why}", refusal.code))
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
    use crate::refusal;

    #[test]
    fn a_refusal_is_reported_once_until_something_changes() {
        let mut refused = RefusalLog::default();
        let api = ApiKey::BrokerRegistration as i16;
        let duplicate = refusal::duplicate_broker_registration();
        let other_cluster = refusal::inconsistent_cluster_id("ours", "a\nb");
        let mut line = |refusal| refused.line(1, api, format_args!("broker 1"), refusal);
        let told = line(&duplicate).unwrap();
        let begin = "BrokerRegistration of broker 1 is refused: DuplicateBrokerReg";
        assert!(told.starts_with(begin), "{told}");
        assert_eq!(line(&duplicate), None);
        let told = line(&other_cluster).unwrap();
        assert!(told.contains("a\\nb"), "{told}");
        assert!(line(&duplicate).is_some());
        refused.forget(1, api);
        assert!(refused.is_empty());
        let again = refused.line(1, api, format_args!("broker 1"), &duplicate);
        assert!(again.is_some());
    }

    #[test]
    fn what_is_remembered_has_a_bound() {
        let mut refused = RefusalLog::default();
        let refusal = refusal::duplicate_broker_registration();
        let mut told = |broker| {
            let line = refused.line(broker, 62, format_args!("broker {broker}"), &refusal);
            line.is_some()
        };
        assert!((0..REMEMBERED_MAX as i32).all(&mut told));
        assert!(!told(REMEMBERED_MAX as i32));
    }
}
