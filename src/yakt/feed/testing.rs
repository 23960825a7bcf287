//! Published states for the tests of this module.

use std::fs;
use std::sync::Arc;

use super::PublishedState;
use super::fetch::{DivergenceStatus, FetchContext};
use super::metadata_log::tests::test_batch;
use super::snapshot_file::{Snapshot, SnapshotId};
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, Offset, QuorumView, Uuid, Voter};
use yakt_core::base::time_and_random::Ticks;

pub(super) const LOCAL_ID: i32 = 3000;
pub(super) const OTHER_ID: i32 = 3001;
pub(super) const CLUSTER: &str = "CNi-Mi4bQci9gi1TsXKryQ";

/// Node 3000 of two voters. It leads epoch 5, has passed its barrier, and a majority responded at tick 0. The
/// log has two records in a batch; epoch 2 begins at offset 0, epoch 4 at 10, epoch 5 at 20, and the log ends
/// at 24.
pub(super) fn leader_state() -> PublishedState {
    let voter = |id: i32| {
        let endpoint =
            |name: &str, port| Endpoint { name: name.into(), host: format!("h{id}"), port };
        Voter {
            id: BrokerId(id),
            directory_id: Uuid::from_u128(id as u128),
            endpoints: vec![endpoint("CONTROLLER", 9093), endpoint("SECURE", 9094)],
        }
    };
    let quorum = QuorumView {
        node_id: LOCAL_ID,
        epoch: 5,
        leader: Some(BrokerId(LOCAL_ID)),
        active: true,
        voters: Arc::new(vec![voter(LOCAL_ID), voter(OTHER_ID)]),
        ..QuorumView::default()
    };
    let mut published_state = PublishedState { quorum, ..PublishedState::default() };
    published_state.contact.note_acknowledgement(Ticks(0));
    for (epoch, offsets) in [(2, 0..10), (4, 10..20), (5, 20..24)] {
        offsets
            .step_by(2)
            .for_each(|offset| published_state.log.push(test_batch(offset, epoch, 2)));
    }
    published_state
}

/// The state of `leader_state` with another leader; `None`: no leader is known.
pub(super) fn follower_state(leader: Option<i32>) -> PublishedState {
    let mut published_state = leader_state();
    published_state.quorum.leader = leader.map(BrokerId);
    published_state.quorum.active = false;
    published_state
}

/// Works like `follower_state`, but with snapshot files of ten bytes. The log begins at the end of the first one. The files are
/// deleted with the state.
pub(super) fn state_with_snapshots(
    mut published_state: PublishedState,
    ids: &[(Epoch, Offset)],
) -> PublishedState {
    let dir = tempfile::tempdir().unwrap();
    let open_snapshot = |&(epoch, end_offset): &(Epoch, Offset)| {
        let id = SnapshotId { epoch, end_offset };
        fs::write(dir.path().join(id.file_name()), b"0123456789").unwrap();
        Arc::new(Snapshot::open(dir.path(), id).unwrap())
    };
    published_state.snapshots = Arc::new(ids.iter().map(open_snapshot).collect());
    published_state
}

pub(super) fn fetch_context() -> FetchContext<'static> {
    FetchContext {
        version: 18,
        listener: "CONTROLLER",
        cluster_id: CLUSTER,
        now: Ticks(0),
        fetch_timeout_ms: 2_000,
        fetched_before: true,
        trust: DivergenceStatus::NotDiverged,
        awaited_snapshot_end: None,
    }
}
