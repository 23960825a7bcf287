//! The hard states of other voters on disk. They reveal an older copy of a directory even if all nodes have stopped at
//! once.
//!
//! They are not part of this node's own hard state. If the file is missing, damaged or some seconds old, the node only
//! knows less about the others.
//!
//! ```text
//! magic "YPO1"; for each: node u64, directory u128, the hard state as in `quorum-state`; crc32c u32 of all before it
//! ```

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use tokio::time::{Instant, sleep};

use super::quorum_context::QuorumContext;
use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::peer_messages::ReplicaKey;
use crate::quorum::log::quorum_state::HardState;
use crate::system::environment::spawn_blocking;
use yakt_core::base::files::{read_small_file, write_durably};
use yakt_core::base::locks::lock;

/// Name of the file within the metadata directory.
pub(crate) const FILE: &str = "promises-of-others";

const MAGIC: &[u8; 4] = b"YPO1";
/// Followers always acknowledge something new, so the file is written in this interval.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// How soon the first vote of a member is written.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The file and the hard states in it. Clones write it one after another.
#[derive(Clone)]
pub(crate) struct PeerHardStatesFile {
    path: PathBuf,
    context: QuorumContext,
    write_lock: Arc<Mutex<()>>,
}

impl PeerHardStatesFile {
    /// Loads the file in this directory.
    pub(crate) fn load(directory: &Path, context: QuorumContext) -> Self {
        let path = directory.join(FILE);
        match read_small_file(&path).ok().map(|bytes| decode_hard_states(&bytes)) {
            None => {}
            Some(Ok(states)) => {
                states.into_iter().for_each(|(replica, hard_state)| {
                    context.hard_states().record_hard_state(replica, hard_state)
                });
            }
            Some(Err(error)) => tracing::warn!("ignored {}: {error:#}", path.display()),
        }
        Self { path, context, write_lock: Arc::default() }
    }

    /// Writes the file periodically until the node stops. The first vote of a member is written sooner, because it shows that
    /// an empty directory with the same id is another one (`membership/reused_directory_id.rs`).
    pub(crate) async fn write_periodically(self) {
        let members_with_vote = || -> Vec<ReplicaKey> {
            let states = self.states_of_members().into_iter();
            states.filter(|(_, state)| state.vote.is_some()).map(|(replica, _)| replica).collect()
        };
        let (mut saved_members, mut saved_at) = (members_with_vote(), Instant::now());
        loop {
            sleep(CHECK_INTERVAL).await;
            let members = members_with_vote();
            if members != saved_members || saved_at.elapsed() >= WRITE_INTERVAL {
                self.write().await;
                (saved_members, saved_at) = (members, Instant::now());
            }
        }
    }

    /// Only members are saved, because deleted directories would accumulate.
    fn states_of_members(&self) -> Vec<(ReplicaKey, HardState)> {
        let mut states = self.context.hard_states().all_hard_states();
        states.retain(|(replica, _)| {
            self.context.membership().member_directory(replica.node_id)
                == Some(replica.directory_id)
        });
        states
    }

    /// Writes the hard states of all members. Errors are only logged: if the disk is full, the log ends the
    /// node.
    pub(crate) async fn write(&self) {
        let states_file = self.clone();
        let task = spawn_blocking(move || {
            let _guard = lock(&states_file.write_lock);
            let states = states_file.states_of_members();
            if states.is_empty() {
                return Ok(());
            }
            write_durably(&states_file.path, &encode_hard_states(&states))
        });
        if let Err(error) = task.await.map_err(anyhow::Error::from).flatten() {
            tracing::warn!("cannot save the hard states of other controllers: {error:#}");
        }
    }
}

fn encode_hard_states(states: &[(ReplicaKey, HardState)]) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    for (replica, hard_state) in states {
        out.put_u64(replica.node_id);
        out.put_u128(replica.directory_id.as_u128());
        hard_state.encode(&mut out);
    }
    let crc = crc32c::crc32c(&out);
    out.put_u32(crc);
    out
}

fn decode_hard_states(bytes: &[u8]) -> Result<Vec<(ReplicaKey, HardState)>> {
    let (body, crc) = bytes.split_last_chunk::<4>().context("it is too short")?;
    ensure!(crc32c::crc32c(body) == u32::from_be_bytes(*crc), "it has a wrong checksum");
    let mut input = ByteReader(Bytes::copy_from_slice(body));
    ensure!(*input.read_bytes(MAGIC.len())? == MAGIC[..], "its format is unknown");
    let mut states = Vec::new();
    while !input.0.is_empty() {
        let replica = ReplicaKey { node_id: input.read_u64()?, directory_id: input.read_uuid()? };
        states.push((replica, HardState::decode(&mut input)?));
    }
    Ok(states)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::openraft_types::{Vote, log_id};
    use yakt_core::base::ids::Uuid;

    #[test]
    fn file_round_trips_and_detects_damage() {
        let replica =
            |node| ReplicaKey { node_id: node, directory_id: Uuid::from_u128(node.into()) };
        let with_vote = HardState { vote: Some(Vote::new(3, 2)), committed_id: None };
        let with_watermark = HardState { vote: None, committed_id: Some(log_id(3, 9)) };
        let states = [(replica(2), with_vote), (replica(3), with_watermark)];
        let bytes = encode_hard_states(&states);
        assert_eq!(decode_hard_states(&bytes).unwrap(), states);
        for position in 0..bytes.len() {
            let mut damaged_bytes = bytes.clone();
            damaged_bytes[position] ^= 1;
            assert!(
                decode_hard_states(&damaged_bytes).is_err()
                    && decode_hard_states(&bytes[..position]).is_err(),
                "{position}"
            );
        }
    }
}
