//! Refused requests that keep a part of the cluster from working, although the metadata shows nothing of them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::ids::{BrokerId, Offset};
use crate::locks::lock;
use crate::time_and_random::Ticks;

/// Most denied brokers that are remembered. Beyond it, the oldest denial is forgotten.
const DENIED_BROKERS_MAX: usize = 100;
/// A creation is reported if it is refused again after this time. Clients often ask while the last brokers still start, and
/// an operator's mistake is not repeated.
const TOPIC_REFUSED_MS_MIN: i64 = 5_000;
/// A sender that has not tried again for longer than this has given up.
pub(crate) const RETRY_PAUSE_MS_MAX: i64 = 60_000;

/// The newest Fetch of a broker that the ACLs have denied.
#[derive(Clone, Debug)]
pub(crate) struct DeniedFetch {
    pub(crate) principal: Arc<str>,
    pub(crate) host: String,
    pub(crate) denied_at: Ticks,
    /// The end of the log at that time.
    pub(crate) end_offset: Offset,
}

/// The brokers whose Fetch this node has denied.
#[derive(Debug, Default)]
pub(crate) struct DeniedBrokers(Mutex<BTreeMap<BrokerId, DeniedFetch>>);

impl DeniedBrokers {
    pub(crate) fn note(&self, broker: BrokerId, fetch: DeniedFetch) {
        let mut brokers = lock(&self.0);
        brokers.insert(broker, fetch);
        if brokers.len() > DENIED_BROKERS_MAX
            && let Some((&oldest, _)) = brokers.iter().min_by_key(|(_, fetch)| fetch.denied_at)
        {
            brokers.remove(&oldest);
        }
    }

    /// The explanation of each denial. One that has none any more is forgotten.
    pub(crate) fn explain(
        &self,
        explain: impl Fn(BrokerId, &DeniedFetch) -> Option<String>,
    ) -> Vec<(i32, String)> {
        let mut explanations = Vec::new();
        lock(&self.0).retain(|broker, fetch| {
            explain(*broker, fetch).map(|text| explanations.push((broker.0, text))).is_some()
        });
        explanations
    }
}

/// The refused creations of one internal topic.
#[derive(Debug)]
struct RefusedCreation {
    first_refused_at: Ticks,
    last_refused_at: Ticks,
    explanation: String,
}

impl RefusedCreation {
    fn is_repeated(&self) -> bool {
        self.last_refused_at.ms_since(self.first_refused_at) >= TOPIC_REFUSED_MS_MIN
    }

    fn is_recent(&self, now: Ticks) -> bool {
        now.ms_since(self.last_refused_at) <= RETRY_PAUSE_MS_MAX
    }
}

/// The internal topics whose creation this node has refused. Kafka has three.
#[derive(Debug, Default)]
pub(crate) struct RefusedTopics(Mutex<BTreeMap<&'static str, RefusedCreation>>);

impl RefusedTopics {
    /// Notes a refusal. Returns whether the topic is reported from now on, so that the caller logs it once.
    pub(crate) fn note(&self, topic: &'static str, explanation: String, now: Ticks) -> bool {
        let mut topics = lock(&self.0);
        let earlier = topics.remove(topic).filter(|earlier| earlier.is_recent(now));
        let first_refused_at = earlier.as_ref().map_or(now, |earlier| earlier.first_refused_at);
        let creation = RefusedCreation { first_refused_at, last_refused_at: now, explanation };
        let is_new = creation.is_repeated() && !earlier.is_some_and(|it| it.is_repeated());
        topics.insert(topic, creation);
        is_new
    }

    /// The topics that are refused again and again, each with its last explanation.
    pub(crate) fn current(&self, now: Ticks) -> Vec<(&'static str, String)> {
        let topics = lock(&self.0);
        let refused = topics.iter().filter(|(_, it)| it.is_repeated() && it.is_recent(now));
        refused.map(|(topic, creation)| (*topic, creation.explanation.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_is_reported_while_its_refusal_is_repeated() {
        let topics = RefusedTopics::default();
        let at = |ms| Ticks(0).plus_ms(ms);
        let note = |ms| topics.note("t", format!("at {ms}"), at(ms));
        assert_eq!([0, 4_999].map(note), [false, false]);
        assert_eq!(topics.current(at(30_000)), []);
        assert_eq!([30_000, 31_000].map(note), [true, false]);
        assert_eq!(topics.current(at(91_000)), [("t", "at 31000".to_owned())]);
        assert_eq!(topics.current(at(91_001)), []);
        assert_eq!([100_000, 105_000].map(note), [false, true]);
    }

    #[test]
    fn oldest_denial_makes_room_for_a_new_one() {
        let brokers = DeniedBrokers::default();
        for id in 0..=DENIED_BROKERS_MAX as i32 {
            let (principal, host, denied_at) = ("User:b".into(), String::new(), Ticks(id.into()));
            brokers.note(BrokerId(id), DeniedFetch { principal, host, denied_at, end_offset: 0 });
        }
        let explained = brokers.explain(|_, _| Some(String::new()));
        assert_eq!((explained.len(), explained[0].0), (DENIED_BROKERS_MAX, 1));
    }
}
