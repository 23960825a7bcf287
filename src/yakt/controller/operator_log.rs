//! Log lines of the leader for operators: elections, state changes of brokers, and the changes of each batch
//! with their origins.

use std::collections::VecDeque;
use std::fmt;

use crate::controller::{BackgroundTask, ChangeSource, Proposal, ProposalOutcome, RecordOrigin};
use yakt_core::base::ids::{ApiKey, BrokerId, Epoch, Millis, Offset};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::count_text;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::describe::{PreviousState, ResourceNames, describe_changes};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::rules::access::derive_scram_keys::ScramHash;
use yakt_core::settings::sasl::Mechanism;
use yakt_core::settings::{ANONYMOUS, Settings};

/// Most origins that the line of a batch names.
const ORIGINS_MAX: usize = 3;
/// Most changes, and characters of them, in the line of one origin.
const CHANGES_MAX: usize = 10;
const CHANGES_CHARS_MAX: usize = 2_000;
/// Most records that are described in a second, because requests wait meanwhile. Further batches get a line with their
/// origins only.
const DESCRIBED_RECORDS_MAX: i64 = 2_000;

/// If the newest timestamp of the log is further ahead of this node's clock than this, it is logged. Small
/// clock differences are normal.
const AHEAD_MS_MAX: Millis = 10_000;

/// Logs that this node leads. `log_ahead_ms`: how far the newest timestamp of the log is ahead of this node's
/// clock.
pub(super) fn log_became_leader(epoch: Epoch, log_ahead_ms: Millis) {
    tracing::info!(epoch, "this node leads the quorum");
    if let Some(warning) = clock_skew_warning(log_ahead_ms) {
        tracing::warn!("{warning}");
    }
}

fn clock_skew_warning(log_ahead_ms: Millis) -> Option<String> {
    (log_ahead_ms > AHEAD_MS_MAX).then(|| {
        let ahead_seconds = log_ahead_ms / 1_000;
        format!(
            "the newest record of the log has a timestamp {ahead_seconds} s ahead of this node's clock: \
             new records get the same timestamp until then, or until the leader corrects it. Compare the clocks of the controllers"
        )
    })
}

/// Logs that another node leads, or that no leader is known.
pub(super) fn log_became_follower(epoch: Epoch, leader: Option<BrokerId>) {
    match leader {
        Some(leader) => tracing::info!(epoch, "node {} leads the quorum", leader.0),
        None => tracing::info!(epoch, "no leader of the quorum is known"),
    }
}

/// Logs state changes of brokers, and unregistered controllers.
pub(super) fn log_broker_changes(records: &[Record], source: ChangeSource) {
    for record in records {
        match record {
            Record::RegisterBroker(record) => {
                tracing::info!(
                    epoch = record.broker_epoch,
                    "broker {} is registered",
                    record.broker_id.0
                );
            }
            Record::UnregisterBroker(record) => {
                tracing::info!(
                    epoch = record.broker_epoch,
                    "broker {} is unregistered",
                    record.broker_id.0
                );
            }
            Record::UnregisterController(record) => {
                tracing::info!("controller {} is unregistered", record.controller_id.0);
            }
            Record::BrokerRegistrationChange(record) => {
                let broker = record.broker_id.0;
                let epoch = record.broker_epoch;
                match record.fenced {
                    1 => tracing::info!(epoch, "broker {broker} is fenced{}", fence_reason(source)),
                    -1 => tracing::info!(epoch, "broker {broker} is unfenced"),
                    _ => {}
                }
                if record.in_controlled_shutdown == 1 {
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
pub(super) fn warn_outdated_passwords(records: &[Record], settings: &Settings) {
    for key in records.iter().filter_map(|record| outdated_password_key(record, settings)) {
        tracing::warn!(
            "the committed password of the user in {key} changes. Controllers still log in to each other with the one in that key, \
             but other clients cannot. Change it on each controller, with the old one as secondary_password until all have the new one"
        );
    }
}

/// The key that has another password of this user than the record.
fn outdated_password_key(record: &Record, settings: &Settings) -> Option<String> {
    let (name, mechanism, credential) = match record {
        Record::UserScramCredential(record) => (&record.name, record.mechanism, Some(record)),
        Record::RemoveUserScramCredential(record) => (&record.name, record.mechanism, None),
        _ => return None,
    };
    let hash = ScramHash::from_code(mechanism)?;
    let mechanism = match hash {
        ScramHash::Sha256 => Mechanism::ScramSha256,
        ScramHash::Sha512 => Mechanism::ScramSha512,
    };
    let (key, login) = settings.own_login_of(name, mechanism)?;
    let is_same = credential.is_some_and(|credential| {
        let salted_password =
            hash.salted_password(&login.password.0, &credential.salt.0, credential.iterations);
        hash.credential(name, Vec::new(), &salted_password, credential.iterations).stored_key
            == credential.stored_key
    });
    (!is_same).then_some(key)
}

/// Requested batches in flight. Each is logged after it is committed and its responses are sent, because
/// writing the log can be slow.
#[derive(Default)]
pub(super) struct OperatorLog {
    in_flight_lines: VecDeque<(u64, BatchLogLine)>,
    /// The state after the last proposal, with its epoch and run.
    last_proposal: Option<(Epoch, u32, Image)>,
    /// When the current second began, and how many records were described in it.
    rate_limit_window: (Ticks, i64),
}

/// The log line of a batch.
struct BatchLogLine {
    first_offset: Offset,
    last_offset: Offset,
    origins: Vec<(u32, RecordOrigin)>,
    /// The batch and the state before it; `None`: that is not known.
    batch_and_image: Option<(Batch, Image)>,
}

impl OperatorLog {
    /// Notes a batch for the log. Skipped if the log level is off, and for the controller's own work, unless it moves
    /// replicas: an idle controller writes a record every half second.
    pub(super) fn track_proposal(&mut self, proposal: &Proposal) {
        if !tracing::enabled!(tracing::Level::INFO) {
            return self.clear();
        }
        let Proposal { ticket, epoch, run, batch, origins, after: image_after, .. } = proposal;
        let previous_proposal = self.last_proposal.replace((*epoch, *run, image_after.clone()));
        if !batch.is_control() && origins.iter().any(|(_, origin)| is_logged(origin.source)) {
            let first_offset = batch.base_offset();
            let last_offset = batch.next_offset() - 1;
            let image_before = previous_proposal.filter(|last_proposal| {
                (last_proposal.0, last_proposal.1, last_proposal.2.end_offset())
                    == (*epoch, *run, first_offset)
            });
            let batch_and_image = image_before.map(|(.., image)| (batch.clone(), image));
            self.in_flight_lines.push_back((
                *ticket,
                BatchLogLine {
                    first_offset,
                    last_offset,
                    origins: origins.clone(),
                    batch_and_image,
                },
            ));
        }
    }

    /// Logs the batch of this proposal if it was committed.
    pub(super) fn log_if_committed(&mut self, ticket: u64, outcome: ProposalOutcome, now: Ticks) {
        let Some(line) = self.take_line(ticket).filter(|_| outcome == ProposalOutcome::Applied)
        else {
            // The batch has no requested change, or has changed nothing.
            return;
        };
        match self
            .try_reserve_records(line.last_offset - line.first_offset + 1, now)
            .then(|| line.lines_with_changes())
            .flatten()
        {
            Some(lines) => lines.iter().for_each(|line| tracing::info!("{line}")),
            None => tracing::info!("{line}"),
        }
    }

    fn try_reserve_records(&mut self, records: i64, now: Ticks) -> bool {
        if now.ms_since(self.rate_limit_window.0) >= 1_000 {
            self.rate_limit_window = (now, 0);
        }
        let fits = self.rate_limit_window.1 + records <= DESCRIBED_RECORDS_MAX;
        self.rate_limit_window.1 += if fits { records } else { 0 };
        fits
    }

    /// Removes the line of this proposal and all earlier ones, which have ended too.
    fn take_line(&mut self, ticket: u64) -> Option<BatchLogLine> {
        while self.in_flight_lines.pop_front_if(|(line_ticket, _)| *line_ticket < ticket).is_some()
        {
        }
        let entry = self.in_flight_lines.pop_front_if(|(line_ticket, _)| *line_ticket == ticket);
        entry.map(|(_, line)| line)
    }

    /// Forgets all batches in flight, because their outcomes will not be reported.
    pub(super) fn clear(&mut self) {
        self.in_flight_lines.clear();
        self.last_proposal = None;
    }
}

fn is_logged(source: ChangeSource) -> bool {
    match source {
        ChangeSource::BackgroundTask(task) => {
            matches!(task, BackgroundTask::PartitionMoves | BackgroundTask::InternalTopics)
        }
        _ => true,
    }
}

impl BatchLogLine {
    /// One line for each origin, with its changes in the words of `yakt tail`.
    fn lines_with_changes(&self) -> Option<Vec<String>> {
        let (batch, image_before) = self.batch_and_image.as_ref()?;
        let records = batch.decode().ok()?;
        let names = ResourceNames::new(image_before.clone());
        let mut previous_state = PreviousState::new(image_before);
        let mut lines = Vec::new();
        let mut remaining_records = &*records;
        let mut first_offset = self.first_offset;
        for (count, origin) in &self.origins {
            let origin_records;
            (origin_records, remaining_records) =
                remaining_records.split_at_checked(*count as usize)?;
            let since_offset = if origin.source == ChangeSource::Http { first_offset } else { 0 };
            let changes = describe_changes(
                super::change_author(origin),
                since_offset,
                origin_records,
                &names,
                Some(&mut previous_state),
            );
            let last_offset = first_offset + i64::from(*count) - 1;
            // The text of the change names the controller, which is also its author.
            let mut line = if is_own_registration(origin) && !changes.is_empty() && *count == 1 {
                format!("offset {first_offset}")
            } else {
                let origins = vec![(*count, origin.clone())];
                Self { first_offset, last_offset, origins, batch_and_image: None }.to_string()
            };
            let texts: Vec<_> =
                changes.iter().take(CHANGES_MAX).map(|change| change.text.as_str()).collect();
            let text = texts.join("; ");
            let truncated_text: String = text.chars().take(CHANGES_CHARS_MAX).collect();
            if !truncated_text.is_empty() {
                line += &format!(": {}", escape_line(&truncated_text));
            }
            if truncated_text.len() < text.len() || texts.len() < changes.len() {
                line += &format!(
                    " ... (all changes: yakt tail --since {first_offset} --until {})",
                    last_offset + 1
                );
            }
            lines.push(line);
            first_offset = last_offset + 1;
        }
        Some(lines)
    }
}

impl fmt::Display for BatchLogLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.first_offset, self.last_offset) {
            (first_offset, last_offset) if first_offset == last_offset => {
                write!(f, "offset {first_offset}:")?
            }
            (first_offset, last_offset) => write!(f, "offsets {first_offset} to {last_offset}:")?,
        }
        for (index, (records, origin)) in self.origins.iter().take(ORIGINS_MAX).enumerate() {
            let separator = if index == 0 { "" } else { "," };
            let records = count_text(*records as usize, "record");
            write!(f, "{separator} {records} by {}", OriginText(origin))?;
        }
        if self.origins.len() > ORIGINS_MAX {
            write!(f, " and {} more", self.origins.len() - ORIGINS_MAX)?;
        }
        Ok(())
    }
}

/// YAKt's controllers register over their own connections, without a user.
fn is_own_registration(origin: &RecordOrigin) -> bool {
    origin.source == ChangeSource::Kafka(ApiKey::ControllerRegistration)
        && &*origin.principal == ANONYMOUS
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
        if is_own_registration(self.0) {
            return write!(f, " of a controller");
        }
        write!(f, " of {}", escape_line(principal))?;
        if !client_id.is_empty() {
            write!(f, " ({})", escape_line(client_id))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use yakt_core::records::RemoveUserScramCredentialRecord;

    use super::*;

    const CREATE: ChangeSource = ChangeSource::Kafka(ApiKey::CreateTopics);

    #[track_caller]
    fn assert_origin_text(principal: &str, client_id: &str, source: ChangeSource, expected: &str) {
        let principal = principal.into();
        let client_id = client_id.into();
        let origin = RecordOrigin { principal, client_id, host: "::1".into(), source };
        assert_eq!(OriginText(&origin).to_string(), expected);
    }

    #[test]
    fn change_author_is_formatted_with_escaped_client_id() {
        assert_origin_text("User:bob", "kcat", CREATE, "CreateTopics of User:bob (kcat)");
        assert_origin_text("User:bob", "", CREATE, "CreateTopics of User:bob");
        assert_origin_text("User:bob", "a\nb", CREATE, "CreateTopics of User:bob (a\\nb)");
        assert_origin_text(
            "User:ANONYMOUS",
            "",
            ChangeSource::Http,
            "a request over HTTP of User:ANONYMOUS",
        );
        assert_origin_text(
            "User:ANONYMOUS",
            "",
            ChangeSource::Command,
            "a yakt command of User:ANONYMOUS",
        );
        let registration = ChangeSource::Kafka(ApiKey::ControllerRegistration);
        assert_origin_text(
            "User:ANONYMOUS",
            "",
            registration,
            "ControllerRegistration of a controller",
        );
        assert_origin_text(
            "",
            "",
            ChangeSource::BackgroundTask(BackgroundTask::Idle),
            "the controller itself",
        );
    }

    #[test]
    fn large_clock_skew_is_reported() {
        let warning = clock_skew_warning(3_600_000).unwrap_or_default();
        assert!(warning.contains("3600 s ahead of this node's clock"), "{warning}");
        assert_eq!([-3_600_000, 0, 500].map(clock_skew_warning), [None, None, None]);
    }

    #[test]
    fn batch_log_line_lists_requests_and_principals() {
        let origins = |clients: &[&str]| {
            let origin = |client: &&str| RecordOrigin {
                principal: "User:bob".into(),
                client_id: (*client).into(),
                host: "::1".into(),
                source: CREATE,
            };
            clients.iter().map(|client| (2, origin(client))).collect::<Vec<_>>()
        };
        let line = |last_offset, clients: &[&str]| BatchLogLine {
            first_offset: 7,
            last_offset,
            origins: origins(clients),
            batch_and_image: None,
        };
        let single_origin_line = "offset 7: 2 records by CreateTopics of User:bob (a)";
        assert_eq!(line(7, &["a"]).to_string(), single_origin_line);
        let several = line(16, &["a", "b", "c", "d", "e"]).to_string();
        let expected = "offsets 7 to 16: 2 records by CreateTopics of User:bob (a), 2 records by CreateTopics of User:bob (b), \
                        2 records by CreateTopics of User:bob (c) and 2 more";
        assert_eq!(several, expected);
    }

    #[test]
    fn pending_log_line_is_looked_up_by_proposal_id() {
        let line = |first_offset| BatchLogLine {
            first_offset,
            last_offset: first_offset,
            origins: Vec::new(),
            batch_and_image: None,
        };
        let lines = [(1, line(10)), (2, line(20)), (5, line(50))];
        let mut log = OperatorLog { in_flight_lines: lines.into(), ..OperatorLog::default() };
        let mut take_offset = |ticket| log.take_line(ticket).map(|line| line.first_offset);
        assert_eq!(take_offset(2), Some(20), "the one before it is over");
        assert_eq!([take_offset(1), take_offset(3)], [None, None]);
        assert_eq!([take_offset(5), take_offset(5)], [Some(50), None]);
    }

    #[test]
    fn logging_of_record_descriptions_is_rate_limited() {
        let mut log = OperatorLog::default();
        let mut may_describe = |records, ms| log.try_reserve_records(records, Ticks(0).plus_ms(ms));
        assert!(
            !may_describe(DESCRIBED_RECORDS_MAX + 1, 0) && may_describe(DESCRIBED_RECORDS_MAX, 0)
        );
        assert!(!may_describe(1, 999) && may_describe(1, 1_000));
    }

    #[test]
    fn outdated_password_is_reported_by_config_key() {
        let lines = "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
                     sasl.enabled.mechanisms=SCRAM-SHA-512\nsasl.mechanism.controller.protocol=SCRAM-SHA-512\n\
                     listener.name.controller.scram-sha-512.sasl.jaas.config=\
                     org.apache.kafka.common.security.scram.ScramLoginModule required username=c password=old;";
        let lines = lines.lines().filter_map(|line| line.split_once('='));
        let properties = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let settings = Settings::from_given(properties).expect("valid");
        let credential_record = |user: &str, hash: ScramHash, password: &str| {
            let salted_password = hash.salted_password(password.as_bytes(), b"salt", 4096);
            let record = hash.credential(user, b"salt".to_vec(), &salted_password, 4096).into();
            outdated_password_key(&record, &settings)
        };
        let key = "listener.name.controller.scram-sha-512.sasl.jaas.config";
        assert_eq!(credential_record("c", ScramHash::Sha512, "new").as_deref(), Some(key));
        assert_eq!(credential_record("c", ScramHash::Sha512, "old"), None);
        assert_eq!(credential_record("c", ScramHash::Sha256, "new"), None);
        assert_eq!(credential_record("d", ScramHash::Sha512, "new"), None);
        let removal_record = RemoveUserScramCredentialRecord { name: "c".to_owned(), mechanism: 2 };
        assert_eq!(outdated_password_key(&removal_record.into(), &settings).as_deref(), Some(key));
    }
}
