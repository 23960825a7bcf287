//! Expected errors: Kafka's error code, a message, and the matching HTTP status. An error that several files
//! return has a constructor here, so that it has the same code, message and status over Kafka's protocol and
//! HTTP. An error of a single API is defined in that API's file.

use std::borrow::Cow;
use std::fmt;

use kafka_protocol::error::ResponseError;

use crate::base::ids::{BrokerId, DivergedBroker, PartitionIndex, Uuid, base64};

/// Longest message, in bytes. It may repeat what the client sent, and is repeated for each refused element;
/// old protocol versions carry 32,767 bytes at most.
const TEXT_BYTES_MAX: usize = 500;
/// Bytes of the end that a shortened message keeps: the reason often follows what the client sent.
const TEXT_END_BYTES: usize = 150;

/// An expected error: the client gets the code and the message in the API's own error fields.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Refusal {
    /// Kafka's code.
    pub code: ResponseError,
    /// The message; sent only if the API has a field for it.
    pub text: Cow<'static, str>,
}

impl Refusal {
    /// An error with this code and message; the middle of a very long message is left out. If a second file
    /// needs the same error, add a constructor to this file.
    pub fn new(code: ResponseError, text: impl Into<Cow<'static, str>>) -> Self {
        Self { code, text: shorten_message(text.into()) }
    }
    /// The number on the wire.
    pub fn code(&self) -> i16 {
        self.code.code()
    }
    /// Whether the request may have taken effect.
    pub fn is_outcome_unknown(&self) -> bool {
        *self == outcome_unknown() || *self == no_response_from_leader()
    }
    /// The matching HTTP status. 503 means that nothing was written, 504 that it may have been.
    pub fn http_status(&self) -> u16 {
        if self.is_outcome_unknown() {
            return 504;
        }
        use ResponseError::*;
        match self.code {
            UnknownTopicOrPartition
            | UnknownTopicId
            | BrokerIdNotRegistered
            | ControllerIdNotRegistered
            | SnapshotNotFound
            | ResourceNotFound => 404,
            ClusterAuthorizationFailed
            | TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | StaleBrokerEpoch => 403,
            NotController
            | NotLeaderOrFollower
            | CoordinatorNotAvailable
            | BrokerNotAvailable
            | ThrottlingQuotaExceeded
            // Returned only for requests that were not started in time.
            | RequestTimedOut => 503,
            UnknownServerError | KafkaStorageError => 500,
            _ => 400,
        }
    }
}

fn shorten_message(text: Cow<'static, str>) -> Cow<'static, str> {
    if text.len() <= TEXT_BYTES_MAX {
        return text;
    }
    let begin = text.floor_char_boundary(TEXT_BYTES_MAX - TEXT_END_BYTES - '…'.len_utf8());
    let end = text.ceil_char_boundary(text.len() - TEXT_END_BYTES);
    Cow::Owned(format!("{}…{}", &text[..begin], &text[end..]))
}

/// This node is not the active controller. Nothing was written.
pub fn not_controller(leader: Option<BrokerId>) -> Refusal {
    match leader {
        Some(BrokerId(id)) => Refusal::new(
            ResponseError::NotController,
            format!("The active controller appears to be node {id}."),
        ),
        None => Refusal::new(ResponseError::NotController, "No controller appears to be active."),
    }
}

/// The quorum migrated to Kafka's controllers: no node of it accepts writes any more.
pub fn quorum_handed_over() -> Refusal {
    Refusal::new(
        ResponseError::NotController,
        "The controllers migrated to Kafka: this node only redirects brokers to them.",
    )
}

/// Leadership was lost, or the proposed batch became void, before the outcome was known: it may or may not
/// have been written. Kafka returns NOT_CONTROLLER here, and clients retry.
pub fn outcome_unknown() -> Refusal {
    Refusal::new(
        ResponseError::NotController,
        "The controller changed while the request was under way; it may or may not have taken effect.",
    )
}

/// A follower has forwarded the request, and got no response. It has the code of [`outcome_unknown`], so that clients retry.
pub fn no_response_from_leader() -> Refusal {
    Refusal::new(
        ResponseError::NotController,
        "The request was forwarded to the active controller, whose response did not arrive; it may or may not have taken effect.",
    )
}

/// The deadline passed before the request was started. Nothing was written.
pub fn timed_out() -> Refusal {
    Refusal::new(
        ResponseError::RequestTimedOut,
        "The request timed out before it could be started.",
    )
}

/// The request queue is full. Nothing was written.
pub fn overloaded() -> Refusal {
    Refusal::new(
        ResponseError::RequestTimedOut,
        "The controller has too many requests waiting; try again.",
    )
}

/// An unexpected error of this node. Its log has the cause.
pub fn internal() -> Refusal {
    Refusal::new(
        ResponseError::UnknownServerError,
        "The request failed because of an internal error of the controller; see its log.",
    )
}

/// The broker's metadata log has records that were never committed here. If it registered, it would delete
/// the replicas of topics that are missing here, and so would brokers that follow this log.
pub fn broker_has_diverged(diverged_broker: &DivergedBroker) -> Refusal {
    let DivergedBroker { broker, end_offset, last_epoch, divergence_offset: diverges_at, .. } =
        diverged_broker;
    let broker = broker.0;
    invalid_registration(format!(
        "Broker {broker} is ahead of the controllers: its metadata log ends at offset \
         {end_offset}, epoch {last_epoch}, and diverges at {diverges_at}. Registration is blocked, \
         because it would delete topics that are missing here. Are the controllers' real disks \
         mounted, or is this an old copy? Restore the newest disks; or stop broker {broker} and \
         run `yakt let-go -c server.properties` on its host, which lists what it would lose."
    ))
}

/// The request comes from a broker that is not registered.
pub(crate) fn no_registration(broker: BrokerId) -> Refusal {
    Refusal::new(
        ResponseError::StaleBrokerEpoch,
        format!("No broker registration found for broker id {}", broker.0),
    )
}

/// The request comes from a broker or a tool of another cluster.
pub fn inconsistent_cluster_id(expected: &str, actual: &str) -> Refusal {
    Refusal::new(
        ResponseError::InconsistentClusterId,
        format!("Expected cluster ID {expected}, but got cluster ID {actual}"),
    )
}

/// Another process with this broker id has an active session.
pub fn duplicate_broker_registration() -> Refusal {
    Refusal::new(
        ResponseError::DuplicateBrokerRegistration,
        "Another broker is registered with that broker id. If the broker was recently restarted \
         this should self-resolve once its session is over.",
    )
}

/// The registration request is invalid.
pub(crate) fn invalid_registration(reason: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::InvalidRegistration, reason)
}

/// The finalized metadata.version, or the caller's software, is too old or too new for this.
pub fn unsupported_version(reason: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::UnsupportedVersion, reason)
}

/// The request contradicts itself or the protocol.
pub fn invalid_request(reason: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::InvalidRequest, reason)
}

/// The client request inside a broker's Envelope cannot be read.
pub fn unreadable_inner_request(reason: impl fmt::Display) -> Refusal {
    unsupported_version(format!("The forwarded request cannot be read: {reason}."))
}

/// The controller is still changing this broker's partitions in several batches; the client may retry soon.
pub(crate) fn broker_is_busy(broker: BrokerId) -> Refusal {
    Refusal::new(
        ResponseError::RequestTimedOut,
        format!("The partitions of broker {} are still being moved; try again.", broker.0),
    )
}

/// The request needs more records than one batch may hold.
pub fn too_many_records() -> Refusal {
    Refusal::new(
        ResponseError::PolicyViolation,
        "Unable to perform excessively large batch operation.",
    )
}

/// The topic has no partition with this index (`ReplicationControlManager.electLeader`, 4.3.1).
pub fn no_such_partition(topic: &str, index: PartitionIndex) -> Refusal {
    Refusal::new(
        ResponseError::UnknownTopicOrPartition,
        format!("No such partition as {topic}-{index}"),
    )
}

/// No topic has this name, with the default message of Kafka's error code (`Errors`, 4.3.1): for APIs where
/// Kafka adds no message of its own. APIs that name the topic have their own message.
pub(crate) fn unknown_topic_or_partition() -> Refusal {
    Refusal::new(
        ResponseError::UnknownTopicOrPartition,
        "This server does not host this topic-partition.",
    )
}

/// No topic has this id, with the default message of the error code.
pub fn unknown_topic_id() -> Refusal {
    Refusal::new(ResponseError::UnknownTopicId, "This server does not host this topic ID.")
}

/// The request names a topic twice; none of the two is processed.
pub(crate) fn duplicate_topic_name() -> Refusal {
    Refusal::new(ResponseError::InvalidRequest, "Duplicate topic name.")
}

/// A configuration key is unknown, or its value is invalid.
pub(crate) fn invalid_config(reason: impl Into<Cow<'static, str>>) -> Refusal {
    Refusal::new(ResponseError::InvalidConfig, reason)
}

/// No current or ended registration of a broker has this incarnation id.
pub fn no_incarnation(id: Uuid) -> Refusal {
    unknown_broker(base64(id))
}

/// No current or ended registration of a broker has this id of either kind.
pub fn unknown_broker(id: impl fmt::Display) -> Refusal {
    Refusal::new(
        ResponseError::BrokerIdNotRegistered,
        format!(
            "No broker has the id {id}. GET /v1/brokers lists the brokers, and POST /register_broker adds one."
        ),
    )
}

/// A Raft request reached a node that is not the leader. Unlike [`not_controller`], this is the error of the
/// metadata partition itself.
pub fn not_leader(leader: Option<BrokerId>) -> Refusal {
    let text = match leader {
        Some(BrokerId(id)) => format!("The leader of the quorum is node {id}."),
        None => "The quorum has no leader that is known here.".to_owned(),
    };
    Refusal::new(ResponseError::NotLeaderOrFollower, text)
}

/// The voter to be changed or removed is not in the voter set, or is the last one.
pub fn voter_not_found(id: BrokerId) -> Refusal {
    Refusal::new(
        ResponseError::VoterNotFound,
        format!(
            "Node {} with that directory id is not a voter that can be changed or removed.",
            id.0
        ),
    )
}

/// The last change of the voter set is not committed yet. Nothing was written.
pub fn voters_not_ready() -> Refusal {
    Refusal::new(
        ResponseError::RequestTimedOut,
        "A change of the voter set is in progress, or the voter set is not known yet; try again.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_is_shortened_in_the_middle() {
        let longest_message = "é".repeat(250);
        assert_eq!(invalid_request(longest_message.clone()).text, longest_message);
        for name in ["x".repeat(32_767), "é".repeat(16_000), format!("x{}", "é".repeat(16_000))] {
            let text = invalid_request(format!("The name {name} is too long.")).text;
            assert!(text.starts_with("The name ") && text.ends_with(" is too long."), "{text}");
            assert!((490..=TEXT_BYTES_MAX).contains(&text.len()), "{}", text.len());
        }
    }
}
