//! What the binary, the integration tests, the benchmarks and the fuzz targets use of this crate, under
//! the paths that it has inside. No other program may rely on it.
//!
//! A feature in its place would compile the library once for `cargo run`, and again for `cargo test`.

pub mod admin {
    pub mod log_files {
        pub mod kafka_quorum_state {
            pub use crate::admin::log_files::kafka_quorum_state::{FILE, KafkaQuorumState, text};
        }
    }
}

pub mod cli {
    pub use crate::cli::main;
}

pub mod client {
    pub mod broker_client {
        pub use crate::client::broker_client::BrokerConnector;
    }
}

pub mod controller {
    pub use crate::controller::{
        BoxedFuture, ChangeSource, Proposal, ProposalOutcome, QuorumEvent, RaftClient,
    };
    pub mod cluster_health_monitor {
        pub use crate::controller::cluster_health_monitor::{
            HEALTH_TAG, HealthMonitor, health_question,
        };
    }
    pub mod event_loop {
        pub use crate::controller::event_loop::ControllerLoop;
    }
    pub mod forwarded_request_codec {
        pub use crate::controller::forwarded_request_codec::{
            CALL_KEY, CHANGE_KEY, COMMAND_VERSION, encode_change, take_call, take_done,
        };
    }
    pub mod large_reads {
        pub use crate::controller::large_reads::{RUNNING_READS_MAX, SMALL_READ_ITEMS_MAX};
    }
    pub mod leader_router {
        pub use crate::controller::leader_router::{
            AsyncApiHandler, KafkaRequest, LeaderRouter, RemoteLeader,
        };
    }
    pub mod mailbox {
        pub use crate::controller::mailbox::{ControllerHandle, Mailbox};
    }
    pub mod move_service {
        pub use crate::controller::move_service::MoveService;
    }
    pub mod quorum_controller {
        pub use crate::controller::quorum_controller::{
            ControllerEvent, QueuedRequest, QuorumController, RequestResult, RequestTimes,
            SeenHeartbeat, StepEffects, StepTime,
        };
    }
    pub mod read_context {
        pub use crate::controller::read_context::view;
    }
}

pub mod feed {
    pub use crate::feed::{PublishedState, QuorumContact};
    pub mod delayed_fetch {
        pub use crate::feed::delayed_fetch::FetchServer;
    }
    pub mod fetch {
        pub use crate::feed::fetch::{
            DivergenceStatus, FetchContext, FetchDecision, decide_fetch, with_records,
        };
    }
    pub mod fetch_snapshot {
        pub use crate::feed::fetch_snapshot::{
            FetchSnapshotDecision, decide_snapshot_fetch, with_piece,
        };
    }
    pub mod metadata_log {
        pub use crate::feed::metadata_log::{EpochStart, LogHistory, MetadataLog, join};
    }
    pub mod record_origin {
        pub use crate::feed::record_origin::LoggedBatch;
    }
    pub mod snapshot_file {
        pub use crate::feed::snapshot_file::{
            Snapshot, SnapshotHeader, SnapshotId, list, load, next_batch, write,
        };
    }
}

pub mod format {
    pub mod bootstrap_checkpoint {
        pub use crate::format::bootstrap_checkpoint::{BOOTSTRAP_FILE, bootstrap, read_beginning};
    }
    pub mod initial_feature_levels {
        pub use crate::format::initial_feature_levels::InitialFeatureLevels;
    }
    pub mod meta_properties {
        pub use crate::format::meta_properties::MetaProperties;
    }
}

pub mod http {
    pub use crate::http::{
        BODY_BYTES_MAX, HEADERS_MAX, HttpServer, NodeContext, SnapshotMaker, bind, router, start,
    };
}

pub mod quorum {
    pub use crate::quorum::{Quorum, QuorumEvents, send_versioned_request};
    pub mod bootstrap_rule {
        pub use crate::quorum::bootstrap_rule::{BootstrapObstacle, VoterState, may_begin};
    }
    pub mod fuzzing {
        pub use crate::quorum::fuzzing::read;
    }
    pub mod skip_stale_batches {
        pub use crate::quorum::skip_stale_batches::{BatchBase, StaleBatchFence};
    }
}

pub mod security {
    pub use crate::security::{ConnectionSecurity, TokenValidator};
    pub mod sasl {
        pub use crate::security::sasl::{
            ClockReading, ExpectedFrame, ImageCredentials, Mechanism, OwnToken, PreAuthHandler,
            SaslClient, SaslClientStep, SaslServer, SaslServerStep, SaslSharedState, SigningKeys,
            error_in_response,
        };
    }
    pub mod tls {
        pub mod fuzzing {
            pub use crate::security::tls::fuzzing::is_trusted;
        }
        pub mod jks {
            pub use crate::security::tls::jks::{read, unlock};
        }
        pub mod pem {
            pub use crate::security::tls::pem::blocks;
        }
        pub mod x509 {
            pub use crate::security::tls::x509::CertificateInfo;
        }
    }
}

pub mod system {
    pub mod clock {
        pub use crate::system::clock::SystemClock;
    }
    pub mod sockets {
        pub use crate::system::sockets::{ConnectionStream, host_name};
    }
}

pub mod wire {
    pub use crate::wire::{KafkaListeners, bind};
    pub mod connection {
        pub use crate::wire::connection::IN_FLIGHT_MAX;
    }
    pub mod connection_limits {
        pub use crate::wire::connection_limits::ConnectionLimits;
    }
    pub mod context {
        pub use crate::wire::context::{PeerRequest, PeerRequestHandler, WireContext};
    }
    pub mod dispatch {
        pub use crate::wire::dispatch::Dispatcher;
    }
    pub mod envelope {
        pub use crate::wire::envelope::open;
    }
    pub mod frame {
        pub use crate::wire::frame::{FRAME_BYTES_MAX, FrameBuffer, RequestFrameHeader};
    }
    pub mod memory_budget {
        pub use crate::wire::memory_budget::{BIG_BYTES_MAX, MemoryBudget};
    }
}
