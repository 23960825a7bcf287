//! Log lines of the leader for operators: elections, state changes of brokers, and one line for each batch
//! with its origins.

use std::collections::VecDeque;
use std::fmt;

use crate::controller::{BackgroundTask, ChangeSource, Proposal, ProposalOutcome, RecordOrigin};
use crate::ids::{BrokerId, Epoch, Millis, Offset};
use crate::records::Record;
use crate::rules::derive_scram_keys::ScramHash;
use crate::settings::Settings;
use crate::settings::sasl::Mechanism;

/// Most origins that the line of a batch names.
const NAMED_MAX: usize = 3;

/// If the newest timestamp of the log is further ahead of this node's clock than this, it is logged. Small
/// clock differences are normal.
const AHEAD_MS_MAX: Millis = 10_000;

/// Logs that this node leads. `log_ahead_ms`: how far the newest timestamp of the log is ahead of this node's
/// clock.
pub(super) fn leads(epoch: Epoch, log_ahead_ms: Millis) {
    tracing::info!(epoch, "this node leads the quorum");
    if let Some(warning) = clocks_differ(log_ahead_ms) {
        tracing::warn!("{warning}");
    }
}

fn clocks_differ(log_ahead_ms: Millis) -> Option<String> {
    (log_ahead_ms > AHEAD_MS_MAX).then(|| {
        let ahead = log_ahead_ms / 1_000;
        format!(
            "the newest record of the log has a timestamp {ahead} s ahead of this node's clock: \
             new records get the same timestamp until then. Compare the clocks of the controllers"
        )
    })
}

/// Logs that another node leads, or that no leader is known.
pub(super) fn follows(epoch: Epoch, leader: Option<BrokerId>) {
    match leader {
        Some(leader) => tracing::info!(epoch, "node {} leads the quorum", leader.0),
        None => tracing::info!(epoch, "no leader of the quorum is known"),
    }
}

/// Logs state changes of brokers, and unregistered controllers.
pub(super) fn brokers(records: &[Record], source: ChangeSource) {
    for record in records {
        match record {
            Record::RegisterBroker(it) => {
                tracing::info!(epoch = it.broker_epoch, "broker {} is registered", it.broker_id.0);
            }
            Record::UnregisterBroker(it) => {
                tracing::info!(
                    epoch = it.broker_epoch,
                    "broker {} is unregistered",
                    it.broker_id.0
                );
            }
            Record::UnregisterController(it) => {
                tracing::info!("controller {} is unregistered", it.controller_id.0);
            }
            Record::BrokerRegistrationChange(it) => {
                let (broker, epoch) = (it.broker_id.0, it.broker_epoch);
                match it.fenced {
                    1 => tracing::info!(epoch, "broker {broker} is fenced{}", fence_reason(source)),
                    -1 => tracing::info!(epoch, "broker {broker} is unfenced"),
                    _ => {}
                }
                if it.in_controlled_shutdown == 1 {
                    tracing::info!(epoch, "broker {broker} is shutting down");
                }
            }
            _ => {}
        }
    }
}

/// Why the controller fences a broker without a request, as the end of a log line.
fn fence_reason(source: ChangeSource) -> &'static str {
    match source {
        ChangeSource::BackgroundTask(BackgroundTask::SilentBroker) => " (session timeout)",
        ChangeSource::BackgroundTask(BackgroundTask::CrashedBroker) => {
            " (connection lost: process ended)"
        }
        _ => "",
    }
}

/// Warns of a user whose password is changed or removed while controllers still have the old one in their configuration.
pub(super) fn own_passwords(records: &[Record], settings: &Settings) {
    for key in records.iter().filter_map(|record| outdated_login(record, settings)) {
        tracing::warn!(
            "the committed password of the user in {key} changes. Controllers still log in to each other with the one in that key, \
             but other clients cannot. Change it on each controller, with the old one as secondary_password until all have the new one"
        );
    }
}

/// The key that has another password of this user than the record.
fn outdated_login(record: &Record, settings: &Settings) -> Option<String> {
    let (name, mechanism, credential) = match record {
        Record::UserScramCredential(it) => (&it.name, it.mechanism, Some(it)),
        Record::RemoveUserScramCredential(it) => (&it.name, it.mechanism, None),
        _ => return None,
    };
    let hash = ScramHash::from_code(mechanism)?;
    let mechanism = match hash {
        ScramHash::Sha256 => Mechanism::ScramSha256,
        ScramHash::Sha512 => Mechanism::ScramSha512,
    };
    let (key, login) = settings.own_login_of(name, mechanism)?;
    let is_same = credential.is_some_and(|it| {
        let salted = hash.salted_password(&login.password.0, &it.salt.0, it.iterations);
        hash.credential(name, Vec::new(), &salted, it.iterations).stored_key == it.stored_key
    });
    (!is_same).then_some(key)
}

/// Requested batches in flight. Each is logged after it is committed and its responses are sent, because
/// writing the log can be slow.
#[derive(Default)]
pub(super) struct OperatorLog(VecDeque<(u64, BatchLogLine)>);

/// The log line of a batch.
struct BatchLogLine {
    first: Offset,
    last: Offset,
    named: Vec<(u32, RecordOrigin)>,
    more: usize,
}

impl OperatorLog {
    /// Notes a batch for the log. Skipped if the log level is off, and for the controller's own work: an idle
    /// controller writes a record every half second.
    pub(super) fn proposed(&mut self, proposal: &Proposal) {
        let mut origins = proposal.origins.iter();
        if tracing::enabled!(tracing::Level::INFO)
            && origins.any(|(_, origin)| !matches!(origin.source, ChangeSource::BackgroundTask(_)))
        {
            self.0.push_back((proposal.ticket, BatchLogLine::of(proposal)));
        }
    }

    /// Logs the batch of this proposal if it was committed.
    pub(super) fn ended(&mut self, ticket: u64, outcome: ProposalOutcome) {
        if let Some(line) = self.take(ticket).filter(|_| outcome == ProposalOutcome::Applied) {
            tracing::info!("{line}");
        }
    }

    /// Removes the line of this proposal and all earlier ones, which have ended too.
    fn take(&mut self, ticket: u64) -> Option<BatchLogLine> {
        while self.0.pop_front_if(|(noted, _)| *noted < ticket).is_some() {}
        let taken = self.0.pop_front_if(|(noted, _)| *noted == ticket);
        taken.map(|(_, line)| line)
    }

    /// Forgets all batches in flight, because their outcomes will not be reported.
    pub(super) fn forget(&mut self) {
        self.0.clear();
    }
}

impl BatchLogLine {
    fn of(proposal: &Proposal) -> Self {
        let (batch, origins) = (&proposal.batch, &proposal.origins);
        Self {
            first: batch.base_offset(),
            last: batch.next_offset() - 1,
            named: origins.iter().take(NAMED_MAX).cloned().collect(),
            more: origins.len().saturating_sub(NAMED_MAX),
        }
    }
}

impl fmt::Display for BatchLogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.first, self.last) {
            (first, last) if first == last => write!(f, "offset {first}:")?,
            (first, last) => write!(f, "offsets {first} to {last}:")?,
        }
        for (nth, (records, origin)) in self.named.iter().enumerate() {
            let separator = if nth == 0 { "" } else { "," };
            write!(f, "{separator} {records} by {}", OriginText(origin))?;
        }
        if self.more > 0 {
            write!(f, " and {} more", self.more)?;
        }
        Ok(())
    }
}

/// An origin as readable text.
struct OriginText<'a>(&'a RecordOrigin);

impl fmt::Display for OriginText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordOrigin { principal, client_id, host: _, source } = self.0;
        match source {
            ChangeSource::Kafka(api) => write!(f, "{api:?}")?,
            ChangeSource::Newer(api) => write!(f, "API {api}")?,
            ChangeSource::Http => write!(f, "a request over HTTP")?,
            ChangeSource::Command => write!(f, "a yakt command")?,
            ChangeSource::BackgroundTask(_) => return write!(f, "the controller itself"),
        }
        write!(f, " of {}", principal.escape_debug())?;
        if !client_id.is_empty() {
            write!(f, " ({})", client_id.escape_debug())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::ids::ApiKey;
    use crate::records::RemoveUserScramCredentialRecord;

    use super::*;

    const CREATE: ChangeSource = ChangeSource::Kafka(ApiKey::CreateTopics);

    #[track_caller]
    fn check(principal: &str, client_id: &str, source: ChangeSource, expected: &str) {
        let (principal, client_id) = (principal.into(), client_id.into());
        let origin = RecordOrigin { principal, client_id, host: "::1".into(), source };
        assert_eq!(OriginText(&origin).to_string(), expected);
    }

    #[test]
    fn an_origin_is_reported_in_words_and_cannot_break_the_line() {
        check("User:bob", "kcat", CREATE, "CreateTopics of User:bob (kcat)");
        check("User:bob", "", CREATE, "CreateTopics of User:bob");
        check("User:bob", "a\nb", CREATE, "CreateTopics of User:bob (a\\nb)");
        check("User:ANONYMOUS", "", ChangeSource::Http, "a request over HTTP of User:ANONYMOUS");
        check("User:ANONYMOUS", "", ChangeSource::Command, "a yakt command of User:ANONYMOUS");
        check("", "", ChangeSource::BackgroundTask(BackgroundTask::Idle), "the controller itself");
    }

    #[test]
    fn a_log_far_ahead_of_the_clock_is_spoken_of() {
        let told = clocks_differ(3_600_000).unwrap_or_default();
        assert!(told.contains("3600 s ahead of this node's clock"), "{told}");
        assert_eq!([-3_600_000, 0, 500].map(clocks_differ), [None, None, None]);
    }

    #[test]
    fn a_batch_says_who_wrote_it() {
        let origins = |clients: &[&str]| {
            let origin = |client: &&str| RecordOrigin {
                principal: "User:bob".into(),
                client_id: (*client).into(),
                host: "::1".into(),
                source: CREATE,
            };
            clients.iter().map(|it| (2, origin(it))).collect::<Vec<_>>()
        };
        let line = |last, clients: &[&str]| {
            let origins = origins(clients);
            let more = origins.len().saturating_sub(NAMED_MAX);
            let named = origins.into_iter().take(NAMED_MAX).collect();
            BatchLogLine { first: 7, last, named, more }
        };
        let one = "offset 7: 2 by CreateTopics of User:bob (a)";
        assert_eq!(line(7, &["a"]).to_string(), one);
        let several = line(16, &["a", "b", "c", "d", "e"]).to_string();
        let expected = "offsets 7 to 16: 2 by CreateTopics of User:bob (a), 2 by CreateTopics of User:bob (b), \
                        2 by CreateTopics of User:bob (c) and 2 more";
        assert_eq!(several, expected);
    }

    #[test]
    fn a_line_goes_with_its_own_proposal() {
        let line = |first| BatchLogLine { first, last: first, named: Vec::new(), more: 0 };
        let noted = [(1, line(10)), (2, line(20)), (5, line(50))];
        let mut log = OperatorLog(noted.into());
        let mut taken = |ticket| log.take(ticket).map(|line| line.first);
        assert_eq!(taken(2), Some(20), "the one before it is over");
        assert_eq!([taken(1), taken(3)], [None, None]);
        assert_eq!([taken(5), taken(5)], [Some(50), None]);
    }

    #[test]
    fn a_password_that_controllers_still_have_is_named_by_its_key() {
        let lines = "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
                     sasl.enabled.mechanisms=SCRAM-SHA-512\nsasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
                     listener.name.controller.scram-sha-512.sasl.jaas.config=\
                     org.apache.kafka.common.security.scram.ScramLoginModule required username=c password=old;";
        let lines = lines.lines().filter_map(|line| line.split_once('='));
        let given = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = Settings::from_given(given).expect("valid");
        let set = |user: &str, hash: ScramHash, password: &str| {
            let salted = hash.salted_password(password.as_bytes(), b"salt", 4096);
            let record = hash.credential(user, b"salt".to_vec(), &salted, 4096).into();
            outdated_login(&record, &settings)
        };
        let key = "listener.name.controller.scram-sha-512.sasl.jaas.config";
        assert_eq!(set("c", ScramHash::Sha512, "new").as_deref(), Some(key));
        assert_eq!(set("c", ScramHash::Sha512, "old"), None);
        assert_eq!(set("c", ScramHash::Sha256, "new"), None);
        assert_eq!(set("d", ScramHash::Sha512, "new"), None);
        let removed = RemoveUserScramCredentialRecord { name: "c".to_owned(), mechanism: 2 };
        assert_eq!(outdated_login(&removed.into(), &settings).as_deref(), Some(key));
    }
}
