//! Refused requests that keep a part of the cluster from working, although the metadata shows nothing of them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use crate::base::ids::{BrokerId, Offset};
use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;

/// Most denials that are remembered. Beyond it the oldest is forgotten, but those of the users of brokers last.
const DENIALS_MAX: usize = 100;
/// A creation is reported if it is refused again after this time. Clients often ask while the last brokers still start, and
/// an operator's mistake is not repeated.
const TOPIC_REFUSED_MS_MIN: i64 = 5_000;
/// A sender that has not tried again for longer than this has given up.
pub(crate) const RETRY_PAUSE_MS_MAX: i64 = 60_000;

/// What the ACLs know of a client.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientIdentity {
    pub principal: Arc<str>,
    pub host: String,
}

impl ClientIdentity {
    pub fn new(principal: &Arc<str>, host: &str) -> Self {
        Self { principal: Arc::clone(principal), host: host.to_owned() }
    }
}

/// The newest Fetch or registration of a client that the ACLs have denied.
#[derive(Clone, Debug)]
pub struct DeniedRequest {
    pub denied_at: Ticks,
    /// The end of the log at that time.
    pub end_offset: Offset,
}

/// The clients that have used the ids of brokers.
#[derive(Debug, Default)]
pub struct BrokerLogins {
    /// The sender of the newest accepted registration or heartbeat, for each registered broker at most.
    accepted: Mutex<BTreeMap<BrokerId, ClientIdentity>>,
    denied: Mutex<BTreeMap<(BrokerId, ClientIdentity), DeniedRequest>>,
}

impl BrokerLogins {
    pub fn note_accepted(&self, broker: BrokerId, client: ClientIdentity) {
        lock(&self.accepted).insert(broker, client);
    }

    pub fn remove_unregistered(&self, is_registered: impl Fn(BrokerId) -> bool) {
        lock(&self.accepted).retain(|broker, _| is_registered(*broker));
    }

    /// The client that has acted as this broker.
    pub fn accepted_client(&self, broker: BrokerId) -> Option<ClientIdentity> {
        lock(&self.accepted).get(&broker).cloned()
    }

    /// The host from which each broker has last sent a request.
    pub fn accepted_hosts(&self) -> BTreeMap<BrokerId, String> {
        lock(&self.accepted).iter().map(|(broker, client)| (*broker, client.host.clone())).collect()
    }

    /// Whether this principal has acted as a broker.
    pub fn is_broker_principal(&self, principal: &str) -> bool {
        lock(&self.accepted).values().any(|client| &*client.principal == principal)
    }

    pub fn note_denied(&self, broker: BrokerId, client: ClientIdentity, request: DeniedRequest) {
        let mut denials = lock(&self.denied);
        denials.insert((broker, client), request);
        if denials.len() > DENIALS_MAX {
            let accepted = lock(&self.accepted);
            let oldest = denials.iter().min_by_key(|((broker, client), request)| {
                let is_broker =
                    accepted.get(broker).is_some_and(|it| it.principal == client.principal);
                (is_broker, request.denied_at)
            });
            if let Some(oldest) = oldest.map(|(key, _)| key.clone()) {
                denials.remove(&oldest);
            }
        }
    }

    /// The denials that still apply. The others are forgotten.
    pub(crate) fn current_denials(
        &self,
        applies: impl Fn(BrokerId, &ClientIdentity, &DeniedRequest) -> bool,
    ) -> Vec<(BrokerId, ClientIdentity)> {
        let mut denials = lock(&self.denied);
        denials.retain(|(broker, client), request| applies(*broker, client, request));
        denials.keys().cloned().collect()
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
pub struct RefusedTopics(Mutex<BTreeMap<&'static str, RefusedCreation>>);

impl RefusedTopics {
    /// Notes a refusal. Returns whether the topic is reported from now on, so that the caller logs it once.
    pub fn note(&self, topic: &'static str, explanation: String, now: Ticks) -> bool {
        let mut topics = lock(&self.0);
        let earlier = topics.remove(topic).filter(|earlier| earlier.is_recent(now));
        let first_refused_at = earlier.as_ref().map_or(now, |earlier| earlier.first_refused_at);
        let creation = RefusedCreation { first_refused_at, last_refused_at: now, explanation };
        let is_new = creation.is_repeated() && !earlier.is_some_and(|it| it.is_repeated());
        topics.insert(topic, creation);
        is_new
    }

    /// The topics that are refused again and again, each with its last explanation.
    pub fn current(&self, now: Ticks) -> Vec<(&'static str, String)> {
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
    fn denials_of_other_users_do_not_displace_that_of_a_broker() {
        let logins = BrokerLogins::default();
        let [broker, guest] =
            ["User:broker", "User:guest"].map(|it| ClientIdentity::new(&it.into(), ""));
        let at = |time: i32| DeniedRequest { denied_at: Ticks(time.into()), end_offset: 0 };
        logins.note_accepted(BrokerId(1), broker.clone());
        logins.note_denied(BrokerId(1), broker.clone(), at(0));
        for id in 1..=DENIALS_MAX as i32 {
            logins.note_denied(BrokerId(id), guest.clone(), at(id));
        }
        let denials = logins.current_denials(|_, _, _| true);
        assert_eq!(denials.len(), DENIALS_MAX);
        assert_eq!(denials[..2], [(BrokerId(1), broker), (BrokerId(2), guest)]);
    }
}
