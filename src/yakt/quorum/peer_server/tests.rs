use std::sync::Arc;

use super::*;
use crate::quorum::Quorum;
use crate::quorum::encoding::peer_messages::ReplicaKey;
use crate::quorum::openraft_types::{EntryPayload, LogEntry, LogId, log_id};
use crate::security::ConnectionSecurity;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

/// The term of node 2, which the tests play.
const TERM: u64 = 7;

/// Node 1, which knows no voters and waits until a leader calls it.
async fn start_node(directory: &std::path::Path) -> Quorum {
    let settings = Settings {
        identity: NodeIdentity {
            cluster_id: "test-cluster".to_owned(),
            directory_id: Uuid::from_u128(0x1001),
            ..NodeIdentity::default()
        },
        node_id: BrokerId(1),
        metadata_log_dir: directory.to_owned(),
        ..Settings::default()
    };
    let (security, clock) = (ConnectionSecurity::none(), Arc::new(SystemClock::new()));
    Quorum::start(Arc::new(settings), security, clock, Vec::new()).await.unwrap().0
}

async fn append(
    node: &Quorum,
    prev_log_id: Option<LogId>,
    entries: &[(u64, u64)],
    leader_commit: Option<LogId>,
) -> PeerStatus {
    let entry = |(term, index): &(u64, u64)| LogEntry {
        log_id: log_id(*term, *index),
        payload: EntryPayload::Blank,
    };
    let (vote, entries) = (Vote::new_committed(TERM, 2), entries.iter().map(entry).collect());
    let header = PeerRequestHeader {
        cluster_id: "test-cluster".into(),
        from: ReplicaKey { node_id: 2, directory_id: Uuid::from_u128(0x1002) },
        to: ReplicaKey { node_id: 1, directory_id: Uuid::from_u128(0x1001) },
    };
    let mut body = Vec::new();
    peer_messages::write_request_header(&mut body, &header);
    let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
    peer_messages::write_append_request(&mut body, &request);
    let response = node.answer_peer(peer_messages::APPEND, 0, body.into()).await.unwrap();
    peer_messages::read_response_header(&mut ByteReader(response)).unwrap().0
}

#[tokio::test]
async fn commit_index_of_a_later_term_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let node = &start_node(directory.path()).await;
    let last_id = Some(log_id(TERM, 2));
    let committed_id = || node.0.raft.with_raft_state(|state| state.local_committed().copied());
    // A new leader sends no commit index, or one of an earlier term.
    assert_eq!(append(node, None, &[(5, 0), (5, 1), (TERM, 2)], None).await, PeerStatus::Accepted);
    assert_eq!(append(node, last_id, &[], Some(log_id(5, 1))).await, PeerStatus::Accepted);
    assert_eq!(append(node, last_id, &[], Some(log_id(TERM + 2, 3))).await, PeerStatus::Refused);
    assert_eq!(append(node, last_id, &[(TERM + 2, 3)], None).await, PeerStatus::Refused);
    assert_eq!(committed_id().await.unwrap(), Some(log_id(5, 1)));
    assert_eq!(append(node, last_id, &[], last_id).await, PeerStatus::Accepted);
    assert_eq!(committed_id().await.unwrap(), last_id);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn entries_with_a_gap_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    let node = &start_node(directory.path()).await;
    assert_eq!(append(node, None, &[(TERM, 1)], None).await, PeerStatus::Refused);
    assert_eq!(append(node, None, &[(TERM, 0), (TERM, 1)], None).await, PeerStatus::Accepted);
    let last_id = Some(log_id(TERM, 1));
    for indexes in [[3, 4], [2, 4], [2, 2], [1, 2]] {
        let entries = indexes.map(|index| (TERM, index));
        assert_eq!(append(node, last_id, &entries, None).await, PeerStatus::Refused, "{indexes:?}");
    }
    let highest_id = Some(log_id(TERM, u64::MAX));
    assert_eq!(append(node, highest_id, &[(TERM, 0)], None).await, PeerStatus::Refused);
    assert_eq!(node.0.peer_server.log.last_log_id(), last_id);
    assert_eq!(append(node, last_id, &[(TERM, 2), (TERM, 3)], None).await, PeerStatus::Accepted);
    node.stop().await.unwrap();
}
