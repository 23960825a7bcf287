//! The reasons for which a Kafka connection is closed.

/// Why a Kafka connection was closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The client closed it.
    ByClient,
    /// Reading or writing failed.
    Io,
    /// No complete request arrived for `connections.max.idle.ms`.
    Idle,
    /// The connection limit was reached, and of the connections of clients this one had been idle longest.
    Evicted,
    /// The node is shutting down.
    Stopping,
    /// The response is an error, but the client asked for no response (`acks=0`).
    NoAnswerWanted,
    /// The node cannot answer now, because it has no contact to its quorum.
    NotNow,
    /// The frame length is negative or above the limit.
    FrameLength,
    /// The request header cannot be read.
    Header,
    /// No API has this number.
    UnknownApi,
    /// The API or this version of it is not supported.
    UnsupportedVersion,
    /// The body is not a request of its API and version.
    Malformed,
    /// The large requests of all connections together would exceed the memory limit.
    Memory,
    /// A frame from another YAKt node was refused.
    Peer,
    /// The response could not be encoded, or its handler panicked.
    Failed,
    /// The TLS handshake failed.
    Tls,
    /// The client did not authenticate, or did not re-authenticate in time.
    Login,
}

impl CloseReason {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 17] = [
        Self::ByClient,
        Self::Io,
        Self::Idle,
        Self::Evicted,
        Self::Stopping,
        Self::NoAnswerWanted,
        Self::NotNow,
        Self::FrameLength,
        Self::Header,
        Self::UnknownApi,
        Self::UnsupportedVersion,
        Self::Malformed,
        Self::Memory,
        Self::Peer,
        Self::Failed,
        Self::Tls,
        Self::Login,
    ];

    /// Whether invalid input from the client was the reason.
    pub(crate) fn is_fault(self) -> bool {
        self as usize >= Self::FrameLength as usize
    }
}
