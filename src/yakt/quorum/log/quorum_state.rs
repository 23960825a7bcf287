//! The hard state of this node, stored a second time: its vote, and the last entry that it has stored and knows to be
//! committed.
//!
//! fjall can open a damaged journal from which synced entries are missing, without an error. The node would then vote
//! and acknowledge as if it had never had them, and could help to elect a leader without committed data. So this small
//! file is kept beside the database. A store that ends before it does not open, unless the node is the only controller
//! and the operator accepts the loss (`offline/committed_state.rs`).
//!
//! The watermark is the log id of min(durable, *committed*). Entries that are durable but not committed can be
//! truncated, so they must not count.
//!
//! ```text
//! two slots of 64 bytes at 0 and 4096, written in turn:
//!   magic "YQS1", sequence u64, vote (optional: u8, then 17 bytes), watermark (optional log id),
//!   zeros, crc32c u32 of the 60 bytes before it
//! ```

use std::cmp::Ordering;
use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use bytes::{BufMut, Bytes};

use crate::quorum::encoding::byte_reader::ByteReader;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::{LogId, Vote};
use yakt_core::base::files::{rename_file, sync_directory, temp_path};

/// Name of the file within the metadata directory.
pub(crate) const FILE: &str = "quorum-state";

const MAGIC: &[u8; 4] = b"YQS1";
const SLOT_BYTES: usize = 64;
const SLOT_POSITIONS: [u64; 2] = [0, 4096];

/// A vote and the last durable, committed entry.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct HardState {
    /// The last vote of the node.
    pub(crate) vote: Option<Vote>,
    /// The last entry that was durable and known to be committed.
    pub(crate) committed_id: Option<LogId>,
}

impl HardState {
    /// Raises each part to the later value.
    pub(crate) fn merge_later(&mut self, other_state: Self) {
        if let Some(vote) = other_state.vote.filter(|vote| is_vote_behind(self.vote, vote)) {
            self.vote = Some(vote);
        }
        self.committed_id = self.committed_id.max(other_state.committed_id);
    }

    /// Appends it to a message or a slot.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(u8::from(self.vote.is_some()));
        if let Some(vote) = &self.vote {
            raft_values::write_vote(out, vote);
        }
        raft_values::write_log_id(out, self.committed_id.as_ref());
    }

    /// The inverse of [`HardState::encode`].
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Self> {
        let vote = if input.read_bool()? { Some(input.read_vote()?) } else { None };
        Ok(Self { vote, committed_id: input.read_log_id()? })
    }
}

/// The open file.
#[derive(Debug)]
pub(crate) struct QuorumState {
    path: PathBuf,
    file: File,
    sequence: u64,
    hard_state: HardState,
}

impl QuorumState {
    /// Opens the file, or creates it if it does not exist. An error if neither slot can be read, since the
    /// file once held a hard state.
    pub(crate) fn open(directory: &Path) -> Result<Self> {
        let path = directory.join(FILE);
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Self::create(directory, HardState::default());
            }
            Err(error) => {
                return Err(error).with_context(|| format!("cannot open {}", path.display()));
            }
        };
        let Some((sequence, hard_state)) = read_newest_slot(&file) else {
            bail!(
                "{} is damaged: neither of its two slots can be read. It holds the last vote of \
                 this node, which must not vote without it. {REJOIN_ADVICE}",
                path.display()
            );
        };
        Ok(Self { path, file, sequence, hard_state })
    }

    /// Creates or replaces the file. Both slots are synced before the file gets its name, so it always holds
    /// a hard state.
    pub(crate) fn create(directory: &Path, hard_state: HardState) -> Result<Self> {
        let path = directory.join(FILE);
        let temp = temp_path(&path);
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&temp);
        let file = file.with_context(|| format!("cannot create {}", temp.display()))?;
        let mut state = Self { path, file, sequence: 0, hard_state: HardState::default() };
        state.write(hard_state)?;
        state.write(hard_state)?;
        state.sync()?;
        rename_file(&temp, &state.path)?;
        sync_directory(directory)?;
        Ok(state)
    }

    /// A file that can be read but not written.
    #[cfg(test)]
    pub(crate) fn with_failing_writes(directory: &Path) -> Self {
        let mut state = Self::open(directory).unwrap();
        state.file = File::open("/dev/null").unwrap();
        state
    }

    /// The hard state in the file.
    pub(crate) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Writes the vote and syncs the file.
    pub(crate) fn save_vote(&mut self, vote: Vote) -> Result<()> {
        self.write(HardState { vote: Some(vote), ..self.hard_state })?;
        self.sync()
    }

    /// Raises the watermark without waiting for the disk. The entries are durable already, so the watermark
    /// may be late but never early.
    pub(crate) fn raise_watermark(&mut self, to: LogId) -> Result<()> {
        if self
            .hard_state
            .committed_id
            .is_some_and(|current_watermark| current_watermark.index >= to.index)
        {
            // The watermark never goes back, although a restarted node learns of commits again.
            return Ok(());
        }
        self.write(HardState { committed_id: Some(to), ..self.hard_state })
    }

    /// Syncs the file.
    pub(crate) fn sync(&self) -> Result<()> {
        self.file.sync_data().with_context(|| format!("cannot sync {}", self.path.display()))
    }

    fn write(&mut self, hard_state: HardState) -> Result<()> {
        let sequence = self.sequence + 1;
        let slot = encode_slot(sequence, &hard_state);
        let position = SLOT_POSITIONS[(sequence % 2) as usize];
        let result = self.file.write_all_at(&slot, position);
        result.with_context(|| format!("cannot write {}", self.path.display()))?;
        (self.sequence, self.hard_state) = (sequence, hard_state);
        Ok(())
    }
}

/// The remedy for a node whose store lost data; it ends every such message. The other nodes may lack the data
/// as well, so the directory must be kept.
pub(crate) const REJOIN_ADVICE: &str = "Keep this directory, because it may hold the newest copy of the \
 metadata log. To let this node rejoin while a majority of the others has a leader (yakt \
 status): stop it, rename its metadata directory, format a new one with the same cluster id and \
 --no-initial-controllers, and start it; the leader adds it as a learner and makes it a voter \
 when it has caught up. Do this on one node at a time. If the others have no leader, compare the \
 directories of all with yakt recover. If this node is the only controller, restore its \
 directory from a copy, or start it without the missing entries: yakt accept-loss. See docs/lost-controller.md.";

/// Compares the store with the hard state. The error says what is missing.
pub(crate) fn check_store_is_current(
    hard_state: &HardState,
    vote: Option<Vote>,
    last_id: Option<LogId>,
) -> Result<()> {
    if let Some(cast_vote) = hard_state.vote.filter(|cast_vote| is_vote_behind(vote, cast_vote)) {
        let stored_vote = vote.map_or_else(|| "no vote".to_owned(), |vote| format!("vote {vote}"));
        bail!(
            "the store holds {stored_vote}, but this node has given vote {cast_vote}. {REJOIN_ADVICE}"
        );
    }
    // Terms never decrease along a log, so a last entry with a lower term is an old tail, whatever its index.
    if let Some(watermark) = hard_state.committed_id
        && last_id.is_none_or(|last_id| last_id.index < watermark.index || last_id < watermark)
    {
        let end =
            last_id.map_or_else(|| "is empty".to_owned(), |last_id| format!("ends at {last_id}"));
        bail!(
            "the log {end}, but this disk had committed entries up to {watermark}: the store lost \
             synced data. {REJOIN_ADVICE}"
        );
    }
    Ok(())
}

fn is_vote_behind(vote: Option<Vote>, hard_state: &Vote) -> bool {
    // Two votes for different nodes in one term cannot be compared, so that is no later vote either.
    vote.is_none_or(|vote| vote.partial_cmp(hard_state).is_none_or(Ordering::is_lt))
}

/// The hard state in this directory, if the file exists and can be read.
pub(crate) fn read_hard_state(directory: &Path) -> Option<HardState> {
    let newest_slot =
        File::open(directory.join(FILE)).ok().and_then(|file| read_newest_slot(&file));
    newest_slot.map(|(_, hard_state)| hard_state)
}

/// The vote in the store or in the file, whichever is later.
pub(crate) fn latest_vote(directory: &Path, stored_vote: Option<Vote>) -> Option<Vote> {
    let hard_state = read_hard_state(directory).and_then(|hard_state| hard_state.vote);
    hard_state.filter(|hard_state| is_vote_behind(stored_vote, hard_state)).or(stored_vote)
}

fn read_newest_slot(file: &File) -> Option<(u64, HardState)> {
    SLOT_POSITIONS
        .iter()
        .filter_map(|position| read_slot(file, *position))
        .max_by_key(|slot| slot.0)
}

fn encode_slot(sequence: u64, hard_state: &HardState) -> [u8; SLOT_BYTES] {
    let mut out = Vec::with_capacity(SLOT_BYTES);
    out.put_slice(MAGIC);
    out.put_u64(sequence);
    hard_state.encode(&mut out);
    out.resize(SLOT_BYTES - 4, 0);
    let crc = crc32c::crc32c(&out);
    out.put_u32(crc);
    out.try_into().expect("filled to exactly this length above")
}

fn read_slot(file: &File, position: u64) -> Option<(u64, HardState)> {
    let mut slot = [0; SLOT_BYTES];
    file.read_exact_at(&mut slot, position).ok()?;
    let (body, crc) = slot.split_at(SLOT_BYTES - 4);
    if crc32c::crc32c(body).to_be_bytes() != crc {
        // A power loss has torn this slot. The other one has the state before.
        return None;
    }
    let mut input = ByteReader(Bytes::copy_from_slice(body));
    if *input.read_bytes(4).ok()? != *MAGIC {
        // The slot was never written.
        return None;
    }
    let sequence = input.read_u64().ok()?;
    Some((sequence, HardState::decode(&mut input).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::openraft_types::log_id;

    #[test]
    fn hard_state_survives_reopen() {
        let directory = tempfile::tempdir().unwrap();
        let mut state = QuorumState::open(directory.path()).unwrap();
        assert_eq!(state.hard_state(), HardState::default());
        state.save_vote(Vote::new(3, 1)).unwrap();
        state.raise_watermark(log_id(2, 10)).unwrap();
        state.raise_watermark(log_id(2, 9)).unwrap();
        drop(state);
        let state = QuorumState::open(directory.path()).unwrap();
        let expected = HardState { vote: Some(Vote::new(3, 1)), committed_id: Some(log_id(2, 10)) };
        assert_eq!(state.hard_state(), expected);
    }

    #[test]
    fn torn_slot_falls_back_to_other_slot() {
        let directory = tempfile::tempdir().unwrap();
        let mut state = QuorumState::open(directory.path()).unwrap();
        state.raise_watermark(log_id(1, 1)).unwrap();
        state.raise_watermark(log_id(1, 2)).unwrap();
        let newest_position = SLOT_POSITIONS[(state.sequence % 2) as usize];
        state.file.write_all_at(&[0xff; 30], newest_position).unwrap();
        drop(state);
        let state = QuorumState::open(directory.path()).unwrap();
        assert_eq!(state.hard_state().committed_id, Some(log_id(1, 1)));
        state.file.write_all_at(&[0xff; 30], SLOT_POSITIONS[0]).unwrap();
        state.file.write_all_at(&[0xff; 30], SLOT_POSITIONS[1]).unwrap();
        let error = QuorumState::open(directory.path()).unwrap_err().to_string();
        assert!(error.contains("is damaged"), "{error}");
    }

    #[test]
    fn store_behind_hard_state_is_rejected() {
        let hard_state =
            HardState { vote: Some(Vote::new(4, 2)), committed_id: Some(log_id(3, 100)) };
        let valid_states = [(4, 100), (5, 100), (4, 101)];
        for (term, index) in valid_states {
            check_store_is_current(&hard_state, Some(Vote::new(term, 2)), Some(log_id(3, index)))
                .unwrap();
        }
        check_store_is_current(&hard_state, Some(Vote::new_committed(4, 2)), Some(log_id(3, 100)))
            .unwrap();
        let check_error = |vote, last_id| {
            check_store_is_current(&hard_state, vote, last_id).unwrap_err().to_string()
        };
        assert!(check_error(None, Some(log_id(3, 100))).contains("has given vote"));
        assert!(
            check_error(Some(Vote::new(3, 9)), Some(log_id(3, 100))).contains("has given vote")
        );
        assert!(
            check_error(Some(Vote::new(4, 2)), Some(log_id(3, 99))).contains("lost synced data")
        );
        assert!(check_error(Some(Vote::new(4, 2)), None).contains("lost synced data"));
        // A tail of an older leader that is long enough, but that the lost entries had replaced.
        let older_id = Some(log_id(2, 120));
        assert!(check_error(Some(Vote::new(4, 2)), older_id).contains("lost synced data"));
        check_store_is_current(&HardState::default(), None, None).unwrap();
    }
}
